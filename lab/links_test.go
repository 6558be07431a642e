package lab

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"mosix/internal/id"
	"mosix/lab/link"
	"mosix/test/wait"
)

// stream is an echo server if to is "serve". Otherwise it connects to that address, and reads lines
// with a number of bytes, a timeout in ms, and optionally the least time that the link allows. For
// each line it prints whether the bytes came back.
func stream(to string) {
	if to == "serve" {
		l := must(net.Listen("tcp4", ":7000"))
		fmt.Println("ready")
		for {
			c := must(l.Accept())
			go io.Copy(c, c)
		}
	}
	c := must(net.Dial("tcp4", to+":7000"))
	late := 0 // bytes that have not come back before their timeout
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var size, ms, least int
		must(fmt.Sscan(lines.Text()+" 0", &size, &ms, &least))
		sent, got := make([]byte, size), make([]byte, late+size)
		must(rand.NewChaCha8([32]byte{}).Read(sent))
		began := time.Now()
		go c.Write(sent)
		must(0, c.SetReadDeadline(time.Now().Add(time.Duration(ms)*time.Millisecond)))
		n, err := io.ReadFull(c, got)
		if late = len(got) - n; err != nil {
			fmt.Println("silence")
		} else if took := time.Since(began); took.Milliseconds() < int64(least) {
			fmt.Println("faster than the link:", took)
		} else {
			fmt.Println("equal", bytes.HasSuffix(got, sent))
		}
	}
}

// echoes starts an echo server on n1, and returns a client on each of the nodes.
func echoes(t *testing.T, l *Lab, nodes ...id.Node) (clients []*dialogue) {
	newDialogue(t, l, "n1", "exec mosixctl test-stream serve").expect("ready")
	for _, n := range nodes {
		c := newDialogue(t, l, n, "exec mosixctl test-stream 10.77.0.1")
		c.say("1 20000")
		c.expect("equal true")
		clients = append(clients, c)
	}
	return clients
}

func TestProfile(t *testing.T) {
	l := up(t, Options{NoAgents: true, Link: "vpn"})
	c := echoes(t, l, "n2")[0]
	// These are lower bounds, which a busy machine cannot break: the round trip, and 2 MB at 30 Mbit/s.
	for _, line := range []string{"1 60000 19", "2000000 60000 533"} {
		c.say(line)
		c.expect("equal true")
	}
	s, err := l.Status()
	if err != nil || s.Links.Profile != "vpn" {
		t.Errorf("status: %+v, %v", s.Links, err)
	}
	devices := func() {
		t.Helper()
		for _, n := range l.Nodes() {
			mtu := 0
			err := l.onNode(n, func(_ *netlink.Handle, eth netlink.Link) error { mtu = eth.Attrs().MTU; return nil })
			if err != nil || mtu != 1280 {
				t.Errorf("the MTU of %s is %d, want 1280: %v", n.Name, mtu, err)
			}
		}
	}
	devices()
	if err := l.Shape("n1", "n2", link.Shape{}); err != nil {
		t.Fatal(err)
	}
	devices()
	c.say("1000 60000")
	c.expect("equal true")
}

// The lab starts with a bridge. Open connections survive the change to the switch.
func TestShapeOfOnePair(t *testing.T) {
	l := up(t, Options{Nodes: 3, NoAgents: true})
	c := echoes(t, l, "n2", "n3")
	shape := func(s link.Shape) {
		t.Helper()
		if err := l.Shape("n2", "n1", s); err != nil {
			t.Fatal(err)
		}
	}
	shape(link.Shape{Loss: 0.01, MTU: 1280})
	c[0].say("2000000 20000")
	c[0].expect("equal true")
	for _, s := range []link.Shape{{Stall: time.Hour}, {Loss: 1}} {
		shape(s)
		c[0].say("1 300")
		c[0].expect("silence")
		c[1].say("2000000 20000")
		c[1].expect("equal true")
		shape(link.Shape{})
		c[0].say("1 20000")
		c[0].expect("equal true")
	}
	if ls, err := l.Links(); err != nil || len(ls.Pairs) != 0 {
		t.Errorf("links without limits: %+v, %v", ls, err)
	}
	for i, err := range []error{l.Shape("n1", "n1", link.Shape{}), l.Shape("n1", "n4", link.Shape{}), l.Shape("n1", "n2", link.Shape{Loss: 2})} {
		if err == nil {
			t.Errorf("bad request %d was accepted", i)
		}
	}
}

func TestSwitchEndsWithTheNodes(t *testing.T) {
	l := up(t, Options{NoAgents: true})
	if err := l.Shape("n1", "n2", link.Shape{Delay: time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	s, _, err := readSwitch(l.Name())
	if err != nil || !s.alive() {
		t.Fatalf("the switch does not run: %v", err)
	}
	for _, n := range l.Nodes() {
		r, _, err := readInit(l.Name(), n.Name)
		if err == nil {
			err = r.kill()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	wait.For(t, "the switch ends", func() bool { return !s.alive() })
}
