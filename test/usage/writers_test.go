package usage

import (
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// writerScript keeps rewriting 64 MiB. While the file "write" exists, it appends a row after each pass.
const writerScript = `import os, sys
data = bytearray(64 << 20)
pages = len(data) // 4096
log = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND)
open(sys.argv[1] + ".ready", "w").close()
n = 0
while True:
    n += 1
    data[::4096] = bytes([n % 256]) * pages
    sum(range(3000000))
    if os.path.exists("write"):
        os.write(log, b"row\n")
`

// TestLargeWritersRunAtHome checks the price of writes: each one of a guest waits for a copy of the memory that it has changed.
func TestLargeWritersRunAtHome(t *testing.T) {
	cluster.Parallel(t)
	need(t, "python3")
	c := cluster.Start(t, lab.Options{Name: "writers", Nodes: 2, CPUs: []float64{0.5}, Policy: "default", Protect: "on", Link: "gige"})
	u := userOn(t, c, "n1")
	u.write("writer.py", writerScript)
	start := func(log string) (pid string) {
		pid = u.background("python3 writer.py " + log)
		u.await("ls", log+`\.ready`)
		return pid
	}

	// A guest that begins to write comes home, although home is busy.
	u.root().run("mosixctl stay --system")
	guest, native := start("guest"), start("native")
	u.run("mosixctl lock " + guest + " && mosixctl migrate " + guest + " n2")
	u.run("touch write && mosixctl unlock " + guest)
	u.await("mosixctl explain "+guest, `came home from n2, because its (system calls waited|calls and copies cost)`)

	// A writer stays, although n2 is idle. A process that only computes leaves.
	u.root().run("mosixctl nostay --system")
	u.await("mosixctl why-not "+native, `(?s)it writes, or reads from a pipe, too often.*fewer and larger transfers would help.*--protect off it could leave`)
	computes := u.background(`sh -c 'while :; do :; done'`)
	u.await("mosixctl ps -o pid,where", computes+` +n2`)
	u.expect("mosixctl ps -o pid,where,moves", 0, `(?m)^ *`+native+` +n1 +0$`)
}
