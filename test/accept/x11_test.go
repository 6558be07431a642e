package accept

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/software"
	"mosix/test/wait"
)

// TestX11 moves clients of an X server while they draw. Screenshots stay in bin.
func TestX11(t *testing.T) {
	onlyFull(t)
	for _, need := range []string{"Xvfb", "xclock", "xeyes", "xwd", "xwdtopnm", "pnmtopng"} {
		if _, err := exec.LookPath(need); err != nil {
			t.Fatalf("%s is missing: install xvfb x11-apps netpbm", need)
		}
	}
	root, err := cluster.ModuleRoot()
	must(t, err)
	// With protection, each request to the X server would wait for a copy.
	c := up(t, lab.Options{Name: "x11", Nodes: 2, Protect: "off", Policy: "none"})
	x := &display{c: c, dir: filepath.Join(root, "bin")}
	defer x.end()
	must(t, x.start("Xvfb", ":7", "-screen", "0", "400x200x24", "-nolisten", "tcp"))
	if _, ok := wait.Until(20*time.Second, func() bool { _, err := x.shoot(""); return err == nil }); !ok {
		t.Fatal("the X server does not show anything within 20 s")
	}
	empty, err := x.shoot("")
	must(t, err)
	clients := [][]string{{"xclock", "-update", "1", "-geometry", "180x180+0+0"}, {"xeyes", "-geometry", "180x180+200+0"}}
	for _, args := range clients {
		must(t, x.start(args[0], args[1:]...))
	}
	if _, ok := wait.Until(20*time.Second, func() bool { p, err := x.shoot(""); return err == nil && !bytes.Equal(p, empty) }); !ok {
		t.Fatal("the clients draw nothing within 20 s")
	}
	time.Sleep(2 * time.Second)
	if _, err := x.shoot("x11-home.png"); err != nil {
		t.Fatal(err)
	}
	moves := 0
	for _, to := range []string{"n2", api.ToHome, "n2"} {
		for _, client := range x.all[1:] {
			r, err := c.Migrate("n1", cluster.User1, client.PID(), to)
			if err != nil || r.Result != api.ResultMoved {
				t.Fatalf("move %s to %s: %v %s %s %v", client.Args[0], to, err, r.Result, r.Error, r.Refusals)
			}
			moves++
		}
		// The clock's hand moves, and the eyes follow the pointer.
		was, err := x.shoot("")
		must(t, err)
		if _, ok := wait.Until(20*time.Second, func() bool { p, err := x.shoot(""); return err == nil && !bytes.Equal(p, was) }); !ok {
			t.Fatalf("the display no longer changes at %s", to)
		}
		if p, err := c.Process("n1", x.all[1].PID()); err != nil || to != api.ToHome && string(p.Where) != to {
			t.Fatalf("xclock drew at %s, where it should be at %s: %v", p.Where, to, err)
		}
	}
	time.Sleep(2 * time.Second)
	if _, err := x.shoot("x11-away.png"); err != nil {
		t.Fatal(err)
	}
	homes, err := software.ComeHomes(c)
	must(t, err)
	if x := software.Unlisted(homes); len(x) > 0 {
		t.Fatalf("a client came home %s", strings.Join(x, "; "))
	}
	t.Logf("xclock and xeyes draw on over %d moves, came home for: %s; see bin/x11-home.png and bin/x11-away.png", moves, cmp.Or(software.Most(homes), "nothing"))
}

// display is an X server on n1 and its clients.
type display struct {
	c   *cluster.Cluster
	dir string
	all []*lab.Cmd // the server is the first
}

func (x *display) start(name string, args ...string) error {
	as := cluster.User1
	as.Env = []string{"DISPLAY=:7"}
	cmd := x.c.Command("n1", as, name, args...)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	x.all = append(x.all, cmd)
	return nil
}

// shoot returns a screenshot of the display as PNG. If name is not empty, it also writes it to a
// file.
func (x *display) shoot(name string) ([]byte, error) {
	p, err := x.c.Command("n1", cluster.User1, "sh", "-c", "DISPLAY=:7 xwd -root -silent 2>/dev/null | xwdtopnm 2>/dev/null | pnmtopng 2>/dev/null").Output()
	if err == nil && !strings.HasPrefix(string(p), "\x89PNG") {
		err = errors.New("the screenshot of the display is empty")
	}
	if err == nil && name != "" {
		err = os.WriteFile(filepath.Join(x.dir, name), p, 0o644)
	}
	return p, err
}

func (x *display) end() {
	for i := len(x.all) - 1; i >= 0; i-- {
		_ = x.all[i].Signal(syscall.SIGKILL) // it may have ended
		_ = x.all[i].Wait()
	}
}
