package restart

import (
	"testing"

	"mosix/migrator/checkpoint"
)

func TestUnknownLineOfFDInfoDiffers(t *testing.T) {
	job := checkpoint.Job{Files: []checkpoint.File{{Kind: checkpoint.EventFD}}}
	f := &files{r: &checkpoint.Reader{Manifest: &checkpoint.Manifest{Job: job}}}
	facts := func(lines string) []string {
		all, err := f.factsOf(&checkpoint.Process{}, checkpoint.FD{}, []byte("pos:\t0\nflags:\t02\n"+lines))
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	for now, same := range map[string]bool{
		"eventfd-id: 2\ncolour: red\n":  true,
		"eventfd-id: 1\ncolour: blue\n": false,
		"eventfd-id: 1\n":               false,
		"colour: red\nshape: round\n":   false,
	} {
		err := firstChange(facts("eventfd-id: 1\ncolour: red\n"), facts(now))
		if (err == nil) != same {
			t.Errorf("%q: %v", now, err)
		}
	}
}
