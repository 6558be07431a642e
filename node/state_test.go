package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/admission"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/sampler"
)

// TestStateOfEarlierReleases opens each file that 61fddbf and a441073 write into the state directory.
func TestStateOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for dir, want := range map[string]struct {
		name    id.Node
		wishes  wishes
		speed   float64
		cpu     time.Duration // of sha256sum
		members int
		admits  bool
		token   string
	}{
		"61fddbf":           {name: "n5", wishes: wishes{Blocked: true, Stay: true, Owner: api.OpAuto}, speed: 1.5, cpu: 560 * time.Millisecond},
		"a441073-first":     {name: "n1", wishes: wishes{Owner: api.OpAuto}, speed: 0.65, members: 1, admits: true, token: "mosix-AcMwd1BnpLvC9shT2sV55O0e6l-Vgguxfj_8H8Flh35XMTAuNzcuMC4xOjc5NDhL3hde"},
		"a441073-promoted":  {name: "n2", wishes: wishes{Blocked: true, Owner: api.OpGone}, speed: 1.5, cpu: 609 * time.Millisecond, members: 1, admits: true},
		"a441073-warranted": {name: "n3", wishes: wishes{Owner: api.OpAuto}, speed: 0.65, members: 1},
	} {
		t.Run(dir, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := recorded(t, map[id.Node]string{want.name: dir})
				state := o.dirs[want.name]
				ident, err := identity.Load(state)
				o.check(err)
				n := &Node{conf: config.Config{StateDir: state, Owner: "none"}, ident: ident, log: slog.New(slog.DiscardHandler)}
				n.openOwner()
				n.openPast()
				n.openRoster()
				n.balance.births.open(want.name, state)
				if ident.Name() != want.name || n.own.wishes != want.wishes || n.canAdmit() != want.admits {
					t.Errorf("%s, wishes %+v, admits %v", ident.Name(), n.own.wishes, n.canAdmit())
				}
				if speed, err := sampler.Speed(state); err != nil || speed != want.speed {
					t.Errorf("speed %v, %v", speed, err)
				}
				if cpu := n.balance.births.known.Whole("/usr/bin/sha256sum sha256sum"); want.cpu != 0 && cpu.Truncate(time.Millisecond) != want.cpu {
					t.Errorf("sha256sum computes for %v", cpu)
				}
				if members := admission.FormerMembers(state); len(members) != want.members {
					t.Errorf("members %v", members)
				}
				if want.token != "" {
					o.check(admission.OpenBook(state).Check(sure(admission.ParseToken(want.token)).Secret))
				}
				if dir != "61fddbf" && ident.Removed(sure(identity.Admitted("testdata/state/a441073-removed"))) == nil {
					t.Error("the removal of n4 is lost")
				}
				n.savePast()
				for _, file := range sure(os.ReadDir(filepath.Join("testdata/state", dir))) {
					if old := sure(os.ReadFile(filepath.Join("testdata/state", dir, file.Name()))); string(old) != string(sure(os.ReadFile(filepath.Join(state, file.Name())))) {
						t.Errorf("%s was changed", file.Name())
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
