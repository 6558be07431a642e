package guest

import "testing"

func TestNextCloneOutlivesTheLast(t *testing.T) {
	cs, next := newChildren(), &homeBirth{pid: 9}
	cs.atHome[1] = next
	if cs.finish(1, &homeBirth{pid: 8}); cs.atHome[1] != next {
		t.Errorf("%+v", cs)
	}
}
