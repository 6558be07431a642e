package balancer

import "testing"

func TestHomeNeedsMemoryOnlyForCopiesOnDisk(t *testing.T) {
	c := Candidate{Bytes: 1 << 30, Protection: Protection{On: true}}
	c.Process.Home = "n1"
	if inMemory, onDisk := c.needs(Node{Name: "n1"}), c.needs(Node{Name: "n1", CopiesOnDisk: true}); inMemory != 0 || onDisk != c.Bytes {
		t.Errorf("home needs %d bytes, and %d with copies on disk", inMemory, onDisk)
	}
}
