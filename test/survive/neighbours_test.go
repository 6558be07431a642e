package survive

import "testing"

// TestWatchedOpens: a takeover cannot take back the event of an open. So the open of a watched file needs a copy,
// by whichever path the guest reaches it. Opens of other files need none.
func TestWatchedOpens(t *testing.T) {
	s := startTrial(t, `
for name in "seen", "free", "single": os.mkdir(name); open(name + "/file", "w").close(); os.symlink(name + "/file", name + ".link")
os.link("single/file", "hard"); dirs = {name: os.open(name, 0) for name in ("seen", "free")}; held = os.open("seen/file", 0)
def opens(name):
    for path in name + "/file", name + ".link", os.path.abspath(name + ".link"): os.open(path, 0)
    os.open("file", 0, dir_fd=dirs[name])
if os.fork() == 0:
    c = ctypes.CDLL(None); fd = c.inotify_init()
    for path in b"seen", b"single/file": c.inotify_add_watch(fd, path, 0x20)
    os.mkdir("watching"); gate("end"); os._exit(0)
gate("watching"); print(); gate("go")
for n in range(25): opens("free")
os.getppid(); gate("next")
opens("seen"); os.open("hard", 0); os.open(f"/proc/self/fd/{held}", 0); os.getppid(); gate("end")`)
	const forced = `mosix_copy_stop_seconds_count{kind="forced"}`
	s.awaitMark(1)
	free := s.metric("n2", forced)
	must(t, s.touch("next"))
	s.awaitMark(2)
	watched := s.metric("n2", forced) - free
	// A mount anywhere on the machine can make a lookup fail, and the open then counts as watched.
	if free > 10 || watched < 6 {
		t.Errorf("100 unwatched opens have forced %g copies, and 6 watched ones %g", free, watched)
	}
	s.lose()
}
