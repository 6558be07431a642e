package userdb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSweep: a name stays while it is new or a den has its ID. Records of other programs stay for ever.
func TestSweep(t *testing.T) {
	t.Parallel()
	n := Names{Dir: filepath.Join(t.TempDir(), "userdb")}
	const unused, foreign = 0x5fff0001, 0x5fff0002
	me := uint32(os.Getuid())
	if err := errors.Join(n.Add(unused, "a:b/../ünd.example.org"), n.Add(me, "n1"), os.Symlink("anna.user", filepath.Join(n.Dir, fmt.Sprint(foreign, ".user")))); err != nil {
		t.Fatal(err)
	}
	if n.Add(foreign, "n1") == nil {
		t.Error("Add has replaced the record of another program")
	}
	inDen := true
	sweep := func(all bool, want string) {
		t.Helper()
		err := n.Sweep(all, func(int) bool { return inDen })
		files, _ := filepath.Glob(filepath.Join(n.Dir, "*"))
		if got := strings.ReplaceAll(strings.Join(files, " "), n.Dir+"/", ""); err != nil || len(files) != len(strings.Fields(want)) {
			t.Fatalf("got %s, %v; want %s", got, err, want)
		}
		for name := range strings.FieldsSeq(want) {
			if _, err := os.Lstat(filepath.Join(n.Dir, name)); err != nil {
				t.Fatalf("%v; there are %s", err, files)
			}
		}
	}
	stay := fmt.Sprintf("%d.user mosix-n1-%[1]x.user %d.user", me, foreign)
	sweep(false, stay+fmt.Sprint(" mosix-a_b_____nd_examp-5fff0001.user ", unused, ".user"))
	sweep(false, stay)
	if err := n.Add(unused, "n2"); err != nil {
		t.Fatal(err)
	}
	sweep(true, stay)
	inDen = false // a user has the ID of a former den
	sweep(true, fmt.Sprint(foreign, ".user"))
}
