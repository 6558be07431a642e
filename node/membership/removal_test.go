package membership

import (
	"testing"

	"mosix/gossip/peer"
)

func TestWhoMayHaveTheAuthority(t *testing.T) {
	first := peer.Member{Name: "first", Admits: true, HasAuthority: true}
	for name, tc := range map[string]struct {
		members []peer.Member
		may     bool
	}{
		"an ordinary node":                 {[]peer.Member{{Name: "x"}}, false},
		"a promoted node":                  {[]peer.Member{{Name: "x", Admits: true, HasWarrant: true}}, false},
		"a second holder":                  {[]peer.Member{first, {Name: "x", Admits: true, HasAuthority: true}}, true},
		"an old record of an admitter":     {[]peer.Member{{Name: "x", Admits: true}}, true},
		"the same, beside the first node":  {[]peer.Member{first, {Name: "x", Admits: true}}, false},
		"an unseen node":                   {[]peer.Member{{Name: "y", Admits: true, HasWarrant: true}}, true},
		"an unseen node, beside the first": {[]peer.Member{first}, false},
	} {
		if why := mayHaveAuthority("x", tc.members); (why != "") != tc.may {
			t.Errorf("%s: %q", name, why)
		}
	}
}
