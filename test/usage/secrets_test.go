package usage

import (
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// titled has a secret in its arguments and its name. As a guest it puts new ones there, and into a new thread.
// It prints what it sees of itself after each SIGUSR1.
const titled = `import ctypes, signal, threading, time
libc = ctypes.CDLL(None)
def renamed(name): libc.prctl(15, name, 0, 0, 0)
def thread(): renamed(b"hush-thread"); time.sleep(3600)
def retitle(*_):
    ctypes.memmove(args + line.index(b"hush-old"), b"hush-new", 8)
    renamed(b"hush-second")
    threading.Thread(target=thread).start()
def show(*_): print(open("/proc/self/cmdline").read().split("\0")[2:], open("/proc/self/comm").read().strip(), file=open("seen", "a"))
args, line = int(open("/proc/self/stat").read().split()[47]), open("/proc/self/cmdline", "rb").read()
renamed(b"hush-first")
signal.signal(signal.SIGUSR1, show); signal.signal(signal.SIGUSR2, retitle)
open("ready", "w").close()
while True: time.sleep(0.05)
`

func TestHostShowsNoTitles(t *testing.T) {
	cluster.Parallel(t)
	need(t, "python3")
	c := cluster.Start(t, lab.Options{Name: "titles", Nodes: 2, Policy: "none"})
	u := userOn(t, c, "n1")
	host := u.on("n2")
	u.write("titled.py", titled)
	pid := u.background("HIDDEN=hush-env python3 titled.py hush-old")
	u.await("ls ready", "ready")
	hidden := func() {
		t.Helper()
		host.expect("pgrep -cx mosix-guest", 0, `^1$`)
		host.expect(`(cat /proc/[0-9]*/task/*/cmdline /proc/[0-9]*/task/*/comm /proc/[0-9]*/environ
			mosixctl ps -a --json; mosixctl events --json; mosixctl moves --json) 2>&1 | grep -ac 'hu[s]h'`, 1, `^0$`)
	}
	seesItself := func() {
		t.Helper()
		u.run(": >seen; kill -USR1 " + pid)
		u.await("cat seen", `^\['hush-new', ''\] hush-second$`)
		u.expect("ps -Lo comm=,args= -p "+pid, 0, `^hush-second .*python3 titled.py hush-new\nhush-thread .* hush-new$`)
	}

	u.run("mosixctl migrate " + pid + " n2")
	hidden()
	host.root().expect("mosixctl ps", 0, `titled.py hush-old`)
	u.run("kill -USR2 " + pid)
	u.await("ps -Lo comm= -p "+pid, `hush-thread`)
	u.expect("mosixctl ps", 0, ` n2 +away `)
	hidden()
	seesItself() // it comes home to read its command line

	u.run("mosixctl migrate " + pid + " n2")
	host.root().run("pkill -KILL -x mosix-guest")
	u.await("mosixctl moves", `takeover +moved`)
	seesItself()

	u.run("mosixctl migrate " + pid + " n2; mosixctl checkpoint --stop " + pid + " saved")
	pid = u.detach(pid)
	seesItself()
}

// locker locks a page, or makes libgcrypt use its pool, after SIGUSR1.
const locker = `import ctypes, mmap, signal, sys, time
page = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE)
if sys.argv[1] == "pool":
    gcrypt = ctypes.CDLL("libgcrypt.so.20")
    gcrypt.gcry_check_version(None); gcrypt.gcry_control(24, 4096, 0) # GCRYCTL_INIT_SECMEM, as libssh does
    guard = lambda *_: gcrypt.gcry_malloc_secure(32)
else:
    guard = lambda *_: ctypes.CDLL(None).mlock(ctypes.byref(ctypes.c_char.from_buffer(page)), 4096)
signal.signal(signal.SIGUSR1, lambda *_: (guard(), open(sys.argv[1] + ".guards", "w").close()))
open(sys.argv[1] + ".ready", "w").close()
while True: time.sleep(0.05)
`

func TestSecretsStayAtHome(t *testing.T) {
	cluster.Parallel(t)
	need(t, "python3")
	c := cluster.Start(t, lab.Options{Name: "locked", Nodes: 2, Policy: "none"})
	u := userOn(t, c, "n1")
	agent := u.sleeper("ssh-agent")
	u.await("cat /proc/"+agent+"/comm", `ssh-agent`)
	u.expect("mosixctl migrate "+agent+" n2", 3, `keys or passwords`)

	u.write("locker.py", locker)
	start := func(kind string) (pid string) {
		pid = u.background("python3 locker.py " + kind)
		u.await("ls "+kind+".ready", `^\w+.ready$`)
		u.run("mosixctl migrate " + pid + " n2")
		return pid
	}
	guard := func(kind, pid string) {
		u.run("kill -USR1 " + pid)
		u.await("ls "+kind+".guards", `^\w+.guards$`)
		u.expect("mosixctl migrate "+pid+" n2", 3, `It has locked memory`)
	}
	pid := start("page")
	guard("page", pid) // mlock brings it home
	u.run("mosixctl checkpoint " + pid + " saved")

	pid = start("pool")
	u.run("mosixctl migrate " + pid + " home")
	u.expect("grep VmLck /proc/"+pid+"/status", 0, ` 16 kB`)
	guard("pool", pid)
}
