package shadow

import "mosix/internal/sharers"

// writers has the processes that can store to a file without opening it again.
type writers struct {
	mapper  int   // a process that has it mapped shared, from a writable descriptor; 0: none
	holders []int // processes that have it open with O_RDWR; only for the kind searched
}

// writersOf returns the writers of each file.
func writersOf(files []*original) ([]writers, error) {
	targets := make([]sharers.Target, len(files))
	for i, o := range files {
		targets[i].Mapped = o.area.Object
		if o.kind == searched {
			targets[i].File = sharers.FileOf(o.stamp)
		}
	}
	result := sharers.Find(sharers.Query{Targets: targets, AwaitExits: true})
	found := make([]writers, len(files))
	for i, uses := range result.Uses {
		for _, u := range uses {
			switch {
			case !u.Reads || !u.Writes:
			case u.Way == sharers.Mapped:
				found[i].mapper = u.PID
			default:
				found[i].holders = append(found[i].holders, u.PID)
			}
		}
	}
	return found, result.Err
}
