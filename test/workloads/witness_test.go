package workloads

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"mosix/test/cluster"
	"mosix/test/soak"
)

// TestWriterIsKilled kills a process at home while it writes a file that a host has cached. Readers
// that have learnt of its death get its last bytes. The file has every write that the writer has
// reported, and no gap. A writer that runs away is killed through its shadow.
func TestWriterIsKilled(t *testing.T) {
	cluster.Parallel(t)
	c := startCaching(t, byDefault, "witness")
	ns := startFour(t, c, "witness")
	atHome, away := ns[0], ns[1:3]
	away[0].must(t, c, "keep") // the other one opens the file for each read
	for _, x := range []struct {
		how  string
		away bool
	}{{"write", false}, {"map", false}, {"write", true}} {
		for _, reports := range soak.Size([]int{1, 40}, []int{1, 3, 40}) {
			writer, err := startAnswering(c, "witness")
			if err != nil {
				t.Fatal(err)
			}
			writer.must(t, c, "begin")
			if x.away {
				moveToN2(t, c, writer.pid)
			}
			for _, n := range away {
				n.must(t, c, "load")
			}
			for _, n := range away {
				n.send(t, "witness")
			}
			writer.send(t, x.how)
			reported := killAfter(t, c, writer, reports)
			atHome.send(t, "witness")
			last := atHome.number(t)
			if last < reported {
				t.Errorf("%+v: the file ends at %d, but the writer has reported %d", x, last, reported)
			}
			for _, n := range away {
				if got := n.number(t); got != last {
					t.Errorf("%+v: a guest reads up to %d, home up to %d\n%s", x, got, last, c.Says(n.pid))
				}
			}
		}
	}
}

// killAfter kills writer at home after it has printed so many numbers. It returns its last number.
func killAfter(t *testing.T, c *cluster.Cluster, writer *namer, reports int) (last int) {
	t.Helper()
	for ; ; reports-- {
		if reports == 0 {
			shell(t, c, fmt.Sprint("kill -KILL ", writer.pid))
			writer.in.Close()
		}
		line, err := writer.out.ReadString('\n')
		if err != nil && reports <= 0 {
			return last
		}
		if last, err = strconv.Atoi(strings.TrimSpace(line)); err != nil {
			t.Fatalf("the writer says %q\n%s", line, c.Says(writer.pid))
		}
	}
}

// send sends a request and does not wait for the answer.
func (n *namer) send(t *testing.T, request string) {
	t.Helper()
	if _, err := io.WriteString(n.in, request+"\n"); err != nil {
		t.Fatal(err)
	}
}

// number returns an answer that must be one number.
func (n *namer) number(t *testing.T) int {
	t.Helper()
	said, err := n.answer()
	v, bad := strconv.Atoi(strings.TrimSpace(said))
	if err != nil || bad != nil {
		t.Fatalf("process %d: %v, %s", n.pid, err, said)
	}
	return v
}
