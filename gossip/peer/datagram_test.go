package peer

import (
	"bytes"
	"io"
	"testing"

	"github.com/hashicorp/memberlist"
)

// TestDatagramHasNoCRC: memberlist adds only the type of the message, although the receiver would understand a CRC.
func TestDatagramHasNoCRC(t *testing.T) {
	var network memberlist.MockNetwork
	c := memberlist.DefaultLANConfig()
	c.Name, c.Transport, c.EnableCompression, c.LogOutput = "n1", network.NewTransport("n1"), false, io.Discard
	receiver := network.NewTransport("n2")
	address, port, err := receiver.FinalAdvertiseAddr("", 0)
	if err != nil {
		t.Fatal(err)
	}
	list, err := memberlist.Create(c)
	if err != nil {
		t.Fatal(err)
	}
	defer list.Shutdown()

	to := &memberlist.Node{Name: "n2", Addr: address, Port: uint16(port), PMax: memberlist.ProtocolVersionMax}
	raw := bytes.Repeat([]byte("load"), 100)
	sent := make(chan error, 1)
	go func() { sent <- sendDatagram(list, to, raw) }()
	select {
	case err := <-sent:
		t.Fatal("no packet has arrived: ", err)
	case packet := <-receiver.PacketCh():
		if !bytes.Equal(packet.Buf[1:], raw) {
			t.Errorf("a message of %d bytes became a packet of %d", len(raw), len(packet.Buf))
		}
	}
}
