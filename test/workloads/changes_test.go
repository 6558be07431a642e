package workloads

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"testing"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
)

// changer runs one piece of Python before its move, and one while it is copied. Another process then calls
// store, and the first one prints what it sees of that.
const changer = `import ctypes, mmap, os, socket
libc = ctypes.CDLL(None)
def allow(prot): libc.mprotect(at, 1, prot)
def store(m): open("store").read(); allow(3); m[0] = 7; open("stored", "w"); os._exit(0)
m = mmap.mmap(-1, 1); at = ctypes.byref(ctypes.c_char.from_buffer(m))
%s
open("ready", "w").close(); open("change").read()
%s
open("changed", "w").close(); open("stored").read(); print(m[0], file=open("result", "w"))`

// TestChangesDuringMove: after it was judged, a process shares its memory, or does what keeps a process at home.
func TestChangesDuringMove(t *testing.T) {
	_, err := exec.LookPath("/usr/bin/python3")
	feature.Unless(t, err)
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "changes", Nodes: 2})
	for name, x := range map[string]struct{ before, during, refusal string }{
		"orphan":    {during: "if not os.fork(): os.fork() or store(m); os._exit(0)\nos.wait()"},
		"read-only": {before: "allow(1)", during: "os.fork() or store(m)"},
		"descriptor": {before: `a, b = socket.socketpair(); at = m = None
if not os.fork(): m = mmap.mmap(socket.recv_fds(b, 1, 1)[1][0], 1); b.send(b"x"); store(m)
fd = os.memfd_create("new"); os.ftruncate(fd, 1); m = mmap.mmap(fd, 1)`, during: `socket.send_fds(a, [b"x"], [fd]); a.recv(1)`},
		"timer":       {during: "libc.timer_create(2, None, ctypes.byref(ctypes.c_long()))", refusal: eligible.CPUTimer},
		"secret":      {during: "libc.prctl(4, 0, 0, 0, 0)", refusal: eligible.Undumpable},
		"personality": {during: "libc.personality(0x400000)", refusal: eligible.Personality},
		"space":       {before: "at = m = None", during: "s = (ctypes.c_char * 8192)(); libc.clone(libc.pause, ctypes.byref(s, 8192), 0x111, None)", refusal: eligible.SharedSpace},
	} {
		t.Run(name, func(t *testing.T) {
			shell := func(line string) (string, error) {
				return c.Shell("n1", cluster.User1, fmt.Sprintf("mkdir -p %s; cd %[1]s; %s", name, line))
			}
			out, err := shell("mkfifo ready change changed store stored result; /usr/bin/python3 -c '" + fmt.Sprintf(changer, x.before, x.during) + "' >log 2>&1 & timeout 60 cat ready && echo $!")
			pid, err2 := strconv.Atoi(out)
			if err != nil || err2 != nil {
				t.Fatal(shell("cat log"))
			}
			var r api.MigrateResult
			blockAt(t, c, "n1", ferry.AtPlant.Name(), func() { r, err = c.Migrate("n1", cluster.User1, pid, "n2") }, func() error {
				_, err := shell(": >change; timeout 60 cat changed")
				return errors.Join(err, c.Disarm("n1"))
			})
			if x.refusal != "" {
				if len(r.Refusals) != 1 || r.Refusals[0].What != x.refusal {
					t.Errorf("want the refusal %s: %+v, %v", x.refusal, r, err)
				}
			} else if got, err := shell("timeout 60 sh -c ': >store; cat result'"); got != "7" || r.Result != api.ResultMoved {
				t.Errorf("another process has stored 7, and this one reads %q, %v: %+v", got, err, r)
			}
		})
	}
}
