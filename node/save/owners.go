package save

import (
	"fmt"
	"slices"
	"syscall"

	"mosix/internal/image"
	"mosix/migrator/checkpoint"
)

// addSignalOwners sets FD.Owner for the first descriptor of each file. The job has its images, and order has its PIDs.
func (s *saver) addSignalOwners(job *checkpoint.Job, order []int) error {
	seen := make([]bool, len(job.Files))
	for i, p := range job.Processes {
		var first []*checkpoint.FD
		var numbers []int
		for n, fd := range p.FDs {
			file := job.Files[fd.File]
			if !seen[fd.File] && file.Kind != checkpoint.Standard && file.Flags&checkpoint.OPath == 0 {
				first, numbers = append(first, &p.FDs[n]), append(numbers, fd.N)
			}
			seen[fd.File] = true
		}
		if len(first) == 0 {
			continue
		}
		owners, err := checkpoint.AskSignalOwners(s.memberOf(order[i]).P.Leader(), numbers)
		if err != nil {
			return err
		}
		for n, owner := range owners {
			owns := func(p checkpoint.Process) bool { return slices.Contains(p.TIDs(), owner.PID) }
			if owner.PID != 0 && !slices.ContainsFunc(job.Processes, owns) {
				return refuse(image.Refusal{What: Descriptor, Why: "It has a descriptor whose signals go to a process that is not its descendant.",
					Evidence: fmt.Sprintf("fd %d of process %d", numbers[n], order[i])})
			}
			if owner.PID != 0 || owner.Signal != 0 || job.Files[first[n].File].Flags&syscall.O_ASYNC != 0 {
				first[n].Owner = &owner
			}
		}
	}
	return nil
}
