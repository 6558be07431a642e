package cluster

import (
	"errors"
	"os"
	"testing"

	"mosix/node/ferry"
	"mosix/test/order"
)

// Record makes the agents write the events of their machines. It must be called before the first move.
func (c *Cluster) Record() (err error) {
	for _, n := range c.Nodes() {
		err = errors.Join(err, os.WriteFile(c.faultsFile(n.Name)+ferry.EventsSuffix, nil, 0o644))
	}
	return err
}

// Recording reads and checks these events.
func (c *Cluster) Recording() *order.Recording {
	r := &order.Recording{}
	for _, n := range c.Nodes() {
		if f, err := os.Open(c.faultsFile(n.Name) + ferry.EventsSuffix); err == nil { // a test may have wiped the node
			r.Read(f)
			f.Close()
		}
	}
	return r
}

// checkEvents fails the test if a machine has broken a law. After any failure it prints the last events.
func (c *Cluster) checkEvents(t testing.TB) {
	r := c.Recording()
	t.Logf("%d events of the machines were checked", r.Events)
	for _, text := range r.Broken[:min(len(r.Broken), 5)] {
		t.Error(text)
	}
	if t.Failed() {
		t.Log("the last events:\n", r.Last(""))
	}
}
