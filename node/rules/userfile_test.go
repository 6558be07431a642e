package rules

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/node/control"
)

const neverBackup = "[[rule]]\ncommand = 'backup'\nmove = 'never'\n"

// homeWith makes the home of an account with a valid rules file, and then runs script there as root.
// The script finds that file in $f, and a file that only root can read in ../secret.
func homeWith(t *testing.T, script string) control.Account {
	t.Helper()
	feature.Need(t, feature.OtherUsers)
	dir := t.TempDir()
	c := exec.Command("sh", "-ec", `umask 022; chmod 755 . ..; echo 'hunter2 = 1' >secret; chmod 600 secret
f=`+userRulesPath+`; mkdir -p home/${f%/*}; cd home; printf %s "$0" >$f; chown -R 4711 .; chmod 700 .; `+script, neverBackup)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return control.Account{Name: "no-such-user", UID: 4711, GID: 4711, Home: filepath.Join(dir, "home")}
}

func TestReadUserFile(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		script, fails string
		rules         int
	}{
		{":", "", 1},
		{"mv $f dotfile; ln -s ../../dotfile $f", "", 1},
		{"chown 0 .; chmod 755 .", "", 1},
		{"rm -r .config", "", 0},
		{"rm -r $PWD", "", 0},
		{"chown 0 .; chmod 1777 .; echo broken >$f", "", 0}, // not the user's own home
		{"chown 4712 .; chmod 755 .; chown 4712 $f", "", 0},
		{"chown 0 .", "", 0},
		{"ln -sf $PWD/../secret $f", "permission denied", 0},
		{"chmod 640 ../secret; ln -sf $PWD/../secret $f", "permission denied", 0}, // root's group
		{"chmod 644 ../secret; ln -f ../secret $f", "belongs to another user", 0},
		{"ln -sf /proc/self/exe $f", "symbolic links", 0},
		{"ln -sf /dev/zero $f", "not a regular file", 0},
		{"ln -sf missing $f", "link to a missing file", 0},
		{"rm $f; mkfifo $f; chown 4711 $f", "not a regular file", 0},
		{"chmod 666 $f", "chmod o-w", 0},
		{"chmod 0 .config", "permission denied", 0},
		{"chmod 700 ..", "permission denied", 0}, // as with ProtectHome=yes
		{"truncate -s 100G $f", "larger than 16 KiB", 0},
		{`for i in $(seq 100); do printf %s "$0"; done >>$f`, "101 rules", 0},
		{`{ yes a. | head -5000 | tr -d '\n'; echo 'a = 1'; } >$f`, "keys with dots", 0},
		{`yes 'a={' | head -4000 >$f`, "tables in braces", 0},
		{`yes '# {a.b}' | head -500 >>$f`, "", 1},
		{"echo 'most = many' >>$f", "line 4: rule.most", 0},
	} {
		f := readUserFile(homeWith(t, c.script), userFile{})
		if (f.err != nil) != (c.fails != "") || len(f.list) != c.rules || f.err != nil && !strings.Contains(f.problem(), c.fails) || strings.Contains(f.problem(), "hunter2") {
			t.Errorf("%s: %d rules, %v; want %d, %q", c.script, len(f.list), f.err, c.rules, c.fails)
		}
	}
}

func TestUnmountedHomeIsNotAnEmptyOne(t *testing.T) {
	t.Parallel()
	a := homeWith(t, ":")
	f := readUserFile(a, userFile{})
	if err := os.RemoveAll(a.Home); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if f = readUserFile(a, f); f.err == nil {
			t.Fatal("the user's programs may move")
		}
	}
}

// A home that hangs holds one reading, and affects only its own user.
func TestHangingHome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var readings atomic.Int32
		answer := make(chan struct{})
		u := &userFiles{valid: 5 * time.Second, byUID: map[uint32]*cachedFile{}, changed: func(uint32, userFile, userFile) {},
			read: func(uid uint32, _ userFile) userFile {
				if uid == 1 && readings.Add(1) > 1 {
					<-answer
				}
				return userFile{exists: true}
			}}
		u.await(context.Background(), 1, 0, time.Second)
		if err := u.of(1).err; err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for range 10 {
			time.Sleep(time.Second)
			u.of(1)
			u.await(context.Background(), 1, 0, time.Second)
			u.await(context.Background(), 2, 0, time.Second)
		}
		if waited := time.Since(began) - 10*time.Second; waited != time.Second || readings.Load() != 2 || !errors.Is(u.of(1).err, errUnread) || u.of(2).err != nil {
			t.Errorf("waited %v for %d readings; errors %v and %v", waited, readings.Load(), u.of(1).err, u.of(2).err)
		}
		close(answer)
		if synctest.Wait(); u.of(1).err != nil {
			t.Error("the late answer does not count")
		}
	})
}

// TestRulesLastWhileSaved empties a user's file and the administrator's, as an editor does for a moment.
func TestRulesLastWhileSaved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const never = "[[rule]]\ncommand = 'backup'\nmove = 'never'"
		file := filepath.Join(t.TempDir(), "rules.toml")
		var system adminFile
		u := &userFiles{valid: 5 * time.Second, byUID: map[uint32]*cachedFile{}, changed: func(uint32, userFile, userFile) {},
			read: func(uint32, userFile) (f userFile) {
				f.text, f.err = os.ReadFile(file)
				return f
			}}
		for i, step := range []struct {
			text string
			kept bool
		}{{never, true}, {"", true}, {never, true}, {never, true}, {"", true}, {"", true}, {"", false}} {
			if err := errors.Join(os.WriteFile(file, []byte(step.text), 0o600), system.loadLocked(file)); err != nil {
				t.Fatal(err)
			}
			u.of(1)
			if synctest.Wait(); (len(system.list) > 0) != step.kept || u.of(1).isEmpty() == step.kept {
				t.Errorf("step %d: %d rules of the administrator, and %q of the user", i, len(system.list), u.of(1).text)
			}
			time.Sleep(rulesAge + time.Millisecond)
		}
	})
}

func TestCostlyPatternsKeepAProcess(t *testing.T) {
	t.Parallel()
	names := func() command { return command{comm: "x", paths: []string{"/" + strings.Repeat("a", 255)}} }
	for size, kept := range map[int]bool{10: false, 120: true} {
		list, err := parseUserRules([]byte(strings.Repeat("[[rule]]\ncommand = '*"+strings.Repeat("a", size)+"b'\n", mostUserRules)))
		_, user := bookOf(t, config.Config{}).ruling(id.Process{}, 1, userWill{file: userFile{list: list}}, names).Facts(nil)
		if found := leave.MayLeave(leave.Facts{User: user}); err != nil || found.Yes() == kept {
			t.Errorf("patterns of %d bytes: %v, %v", size, found, err)
		}
	}
}

// The limits for users refuse no small file that is valid for the administrator, and accept no other.
func FuzzUserRules(f *testing.F) {
	f.Add(neverBackup)
	f.Add(`rule = [{command = """a.b"""", require = 'cpu > 1.5 && mem > 8'}] # {`)
	f.Fuzz(func(t *testing.T, text string) {
		text = text[:min(len(text), 1000)]
		_, err := parseUserRules([]byte(text))
		if _, want := parseRules([]byte(text)); (err == nil) != (want == nil) {
			t.Errorf("%v, want %v", err, want)
		}
	})
}
