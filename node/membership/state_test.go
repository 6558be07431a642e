package membership

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
)

// TestStateOfEarlierReleases opens the keys, tokens, members and removals of 61fddbf and a441073.
func TestStateOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for dir, want := range map[string]struct {
		name    id.Node
		members int
		admits  bool
		token   string
	}{
		"61fddbf":           {name: "n5"},
		"a441073-first":     {name: "n1", members: 1, admits: true, token: "mosix-AcMwd1BnpLvC9shT2sV55O0e6l-Vgguxfj_8H8Flh35XMTAuNzcuMC4xOjc5NDhL3hde"},
		"a441073-promoted":  {name: "n2", members: 1, admits: true},
		"a441073-warranted": {name: "n3", members: 1},
	} {
		t.Run(dir, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := recorded(t, map[id.Node]string{want.name: dir}).start(want.name)
				if k.name != want.name || k.CanAdmit() != want.admits {
					t.Errorf("%s, admits %v", k.name, k.CanAdmit())
				}
				if members := admission.FormerMembers(k.dir); len(members) != want.members {
					t.Errorf("members %v", members)
				}
				if want.token != "" {
					if err := k.book.Check(sure(admission.ParseToken(want.token)).Secret); err != nil {
						t.Error(err)
					}
				}
				if dir != "61fddbf" && k.ident.Removed(sure(identity.Admitted("../testdata/state/a441073-removed"))) == nil {
					t.Error("the removal of n4 is lost")
				}
				for _, file := range sure(filepath.Glob(filepath.Join("../testdata/state", dir, "*"))) {
					if string(sure(os.ReadFile(file))) != string(sure(os.ReadFile(filepath.Join(k.dir, filepath.Base(file))))) {
						t.Errorf("%s was changed", file)
					}
				}
			})
		})
	}
}

// A state directory of an earlier release has no roster. It gets one, which the next agent reads.
func TestRosterBeginsAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := recorded(t, clusterOfA441073)
		for name := range o.dirs {
			o.start(name)
		}
		for _, name := range []id.Node{"n3", "n2", "n1"} {
			o.stop(name)
		}
		seen := time.Now()
		time.Sleep(30 * oneDay)
		all := o.start("n3").machines()
		if len(all) != 3 || all[1].Name != "n1" || !all[1].HasAuthority || all[2].State != off || !all[2].Since.Equal(seen) {
			t.Errorf("%+v", all)
		}
	})
}
