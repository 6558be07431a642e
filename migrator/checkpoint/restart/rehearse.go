package restart

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// Rehearse builds the job of r beside its frozen original, compares the two, and ends the new one. That one does not
// run or change a file. It lacks what only one can have (addresses, locks), and the content of large areas.
func Rehearse(r *checkpoint.Reader, agent Agent) error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	f, err := newFiles(r, Options{Streams: [3]*os.File{null, null, null}, Detach: true, Agent: agent, Remedy: "a restart needs it"})
	if err != nil {
		return err
	}
	defer f.close()
	f.rehearsal = true
	f.refusals = append(judge(r.Manifest, false), f.grant.judge(Options{Force: true})...) // no user has edited this checkpoint
	err = f.open()
	if err == nil && len(f.refusals) == 0 {
		err = f.rehearse()
	}
	if err != nil {
		f.refusals = append(f.refusals, image.Refusal{What: "rehearsal", Why: "A trial of its restart has failed.", Evidence: err.Error()})
	}
	if len(f.refusals) > 0 {
		return &checkpoint.Failure{Text: "the job could not be restarted, so it is not saved, and runs on", Refusals: f.refusals}
	}
	return nil
}

// rehearse builds the job as after a reboot, with namespaces for its PIDs and clocks. Where those are forbidden, a
// restart still works while the PIDs are free. So rehearse then asks for each PID in that way, and accepts another.
func (f *files) rehearse() error {
	err := buildAnd(f.firstTry(true), (*tree).finish)
	if !errors.Is(err, errNoNamespace) {
		return err
	}
	plain := f.firstTry(false)
	plain.mayLeap = true
	plain.numbers = map[id.HomePID]id.HomePID{}
	return buildAnd(plain, (*tree).finish)
}

// compare returns an error if /proc shows a difference between a new process and the original of p.
func (t *tree) compare(made *tracer.Process, p *checkpoint.Process) error {
	areas, _, err := procfs.Default.Areas(made.PID, "smaps", made.Region.Range())
	if err != nil {
		return err
	}
	for _, a := range p.Areas() {
		const visible = image.DontFork | image.WipeOnFork | image.Locked | image.MayWrite
		b := cmp.Or(image.Find(areas, a.End-1), &image.Area{})
		if b.End == 0 || b.Prot != a.Prot || b.Shared != a.Shared || a.Advice.Has(image.AdviceKnown) && (a.Advice^b.Advice)&visible != 0 {
			return fmt.Errorf("its area %v (%s) would have other flags", a.Range, a.Name)
		}
	}
	if !t.rehearsal {
		return nil
	}
	if err := t.compareControls(made.Leader(), p); err != nil {
		return err
	}
	if !p.Origin.Runs() { // the original is on another node, or this process is in a container
		return nil
	}
	was, err := t.portrait(p.Origin.PID, p)
	now, err2 := t.portrait(made.PID, p)
	return cmp.Or(err, err2, firstChange(was, now))
}
