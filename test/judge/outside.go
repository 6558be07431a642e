package judge

import (
	"fmt"

	"pgregory.net/rapid"
)

// watchedDisks returns the disks for outsideScripts. The job's writes must not fail, so they have much room.
func watchedDisks() []*disk {
	const reset = "populate $place"
	return []*disk{
		{name: "large-tmpfs", mount: "mount -t tmpfs -o size=1g tmpfs mnt", reset: reset},
		{name: "large-ext4", needs: []string{"mkfs.ext4"}, mount: ext4("512M", "mnt"), reset: reset},
	}
}

// outsideScripts generates scripts in which the player watches a job from home. See testdata/outside.h.
func outsideScripts() *rapid.Generator[script] {
	return rapid.Custom(func(t *rapid.T) script {
		d := &drawer{t: t}
		rounds := pick(d, 1, 2, 3, 5, 100, 100, 100)
		head := fmt.Sprintf("outside disk=%s rounds=%d pages=%d", pick(d, watchedDisks()...).name, rounds, pick(d, 0, 256, 2048, 4096, 4096))
		s := script{{head: head, calls: d.jobCalls()}}
		for _, line := range d.watcherSteps(rounds) {
			s = append(s, step{head: line})
		}
		return s
	})
}

// jobCalls returns one round of a watched job.
func (d *drawer) jobCalls() (calls []string) {
	for i, output := range some(d, 3, d.saveCall, d.saveCall, d.appendCall, d.pipeCall, d.pipeCall, d.terminalCall, d.submitCall) {
		if i > 0 && d.oneIn(3) {
			calls = append(calls, "rest naps=1")
		}
		calls = append(calls, output())
	}
	return append(calls, fmt.Sprint("rest naps=", pick(d, 1, 2, 5, 15, 40)))
}

func (d *drawer) saveCall() string {
	way := pick(d, "trunc", "trunc", "cut-first", "cut-last", "kept", "new", "rename")
	return "save " + way + d.records(100_000, 1, 1, 2, 5)
}

func (d *drawer) submitCall() string {
	return "submit " + pick(d, "trunc", "cut-first", "cut-last", "kept", "rename") + d.records(100_000, 1, 1, 2, 5)
}

func (d *drawer) appendCall() string {
	return "append " + pick(d, "kept", "kept", "reopened") + d.records(100_000, 1, 1, 3, 10)
}

func (d *drawer) pipeCall() string {
	return fmt.Sprintf("pipe %s%s reads=%d capacity=%d", pick(d, "blocking", "nonblocking"), d.records(2<<20, 1, 5, 40, 400, 400),
		pick(d, 100, 3000, 8192, 65536), pick(d, 0, 0, 4096, 16384, 1<<18, 1<<20, 1<<20))
}

func (d *drawer) terminalCall() string {
	return fmt.Sprintf("terminal %s%s reads=%d", pick(d, "blocking", "blocking", "nonblocking"), d.records(200_000, 1, 1, 10, 100), pick(d, 500, 4096))
}

// records draws a size and one of the counts. Several records have at most mostBytes together.
// Many of the sizes leave a part of each page of a pipe unused.
func (d *drawer) records(mostBytes int, counts ...int) string {
	size := pick(d, 1, 20, 80, 1400, 2049, 2100, 3000, 4096, 4097, 6200, 70000, 140000, 1+d.below(9000))
	count := min(pick(d, counts...), max(1, mostBytes/size))
	return fmt.Sprintf(" size=%d writes=%d", size, count)
}

// watcherSteps returns the steps of testdata/outside.c. The job stays on one host in half of the scripts.
func (d *drawer) watcherSteps(rounds int) (steps []string) {
	sleep := func() string { return fmt.Sprint("sleep ", d.below(pick(d, 20, 200, 800))) }
	choices := [][]string{{"stall"}, {"stall ctrl-s"}, {"resume"}, {"stall", sleep(), "resume"}, {"signal SIGUSR1"}, {"signal SIGUSR2"}}
	if d.oneIn(2) {
		choices = append(choices, [][]string{
			{"move n3"}, {"move n3 &"}, {"move home &"}, {"move home", "move n2"},
			{"takeover"}, {"takeover &"}, {"takeover", "move n2"}, {"takeover", "move n3"},
		}...)
	}
	if !d.oneIn(3) {
		steps = append(steps, fmt.Sprint("await ", min(rounds, pick(d, 1, 3))))
	}
	steps = append(steps, sleep())
	for range d.below(4) {
		steps = append(steps, pick(d, choices...)...)
		steps = append(steps, sleep())
	}
	if d.oneIn(5) {
		return steps
	}
	if d.oneIn(3) {
		steps = append(steps, pick(d, "stall", "stall ctrl-s"), fmt.Sprint("sleep ", 100+d.below(500)))
	}
	return append(steps, "kill "+pick(d, "SIGKILL", "SIGKILL", "SIGTERM", "SIGINT"))
}
