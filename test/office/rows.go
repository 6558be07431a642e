package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"mosix/internal/config"
)

// row is a job of the benchmark. Its flags replace the defaults.
type row struct{ name, flags string }

var rows = []row{
	{"log", "-kind log -mib 100 -task 1s"},
	{"queue", "-kind queue -mib 500 -task 10s -rewrite 10m -memory 16000MiB"},
	{"pool", "-kind pool -link gige"},
	{"pool-data", "-kind pool -mib 50"},
	{"pool-off", "-kind pool -mib 50 -protect off"},
	{"quiet", "-kind quiet -mib 0.1 -cores 50 -link gige"},
	{"pool-300", "-kind pool -workers 300 -link gige -seconds 60"},
}

// tenth is the link that emulates gigabit with a tenth of the rate, of the memory and of each frame.
const tenth = "tenth"

// settings describe one run.
type settings struct {
	name, kind, link, protect      string
	homes, hosts, homeCores, cores int
	workers, seconds               int
	mib                            float64
	memory                         config.Bytes
	task, rewrite, every           time.Duration
	disturb                        []string
	mosixd, keep, logLevel         string
}

func (s *settings) flags() *flag.FlagSet {
	f := flag.NewFlagSet("office", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&s.kind, "kind", "log", "log: programs that log each task; queue: those in mosixctl's queue; quiet: silent programs; pool: Python's Pool")
	f.StringVar(&s.link, "link", tenth, "a link of the lab, or tenth: gigabit, emulated with a tenth of the rate and of -mib and -memory")
	f.StringVar(&s.protect, "protect", "", "the key protect of the agents")
	f.IntVar(&s.homes, "homes", 1, "nodes that start workers")
	f.IntVar(&s.hosts, "hosts", 6, "other nodes")
	f.IntVar(&s.homeCores, "home-cores", 8, "emulated cores of a home")
	f.IntVar(&s.cores, "cores", 16, "emulated cores of a host")
	f.IntVar(&s.workers, "workers", 0, "workers of each home; 0: one for each core of the office")
	f.IntVar(&s.seconds, "seconds", 300, "length of a run, whose second half counts")
	f.Float64Var(&s.mib, "mib", 0, "memory of a worker")
	f.TextVar(&s.memory, "memory", config.Bytes(0), "memory of a node, such as 16GiB; 0: no limit")
	f.DurationVar(&s.task, "task", 5*time.Second, "work for one task")
	f.DurationVar(&s.rewrite, "rewrite", 5*time.Second, "work in which a worker rewrites its memory")
	f.Func("disturb", "what happens to the hosts in turn: owner, death, or both with a comma", func(list string) error {
		s.disturb = strings.Split(list, ",")
		return nil
	})
	f.DurationVar(&s.every, "every", time.Minute, "period of the disturbances; each lasts for half of it")
	f.StringVar(&s.mosixd, "mosixd", "", "an agent that was built with the tag standin and, for that link, tenth")
	f.StringVar(&s.keep, "keep", "", "directory for logs, moves and metrics")
	f.StringVar(&s.logLevel, "log-level", "", "log level of the agents")
	return f
}

// parse returns the runs of a command line. Its flags replace those of the rows.
func parse(args []string) (runs []settings, err error) {
	line := new(settings).flags()
	if err := line.Parse(args); err != nil {
		return nil, err
	}
	names := line.Args()
	if len(names) == 0 {
		for _, r := range rows {
			names = append(names, r.name)
		}
	}
	for _, name := range names {
		i := slices.IndexFunc(rows, func(r row) bool { return r.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no row %q; -help lists them", name)
		}
		s := settings{name: name}
		if err := s.flags().Parse(append(strings.Fields(rows[i].flags), args...)); err != nil {
			return nil, err
		}
		if err := s.check(); err != nil {
			return nil, err
		}
		s.workers = cmp.Or(s.workers, s.allCores()/s.homes)
		if s.link == tenth {
			s.mib, s.memory = s.mib/10, s.memory/10
		}
		runs = append(runs, s)
	}
	return runs, nil
}

func (s settings) check() error {
	switch {
	case min(s.homes, s.hosts, s.homeCores, s.cores, s.seconds) < 1, min(s.task, s.rewrite, s.every) <= 0, s.workers < 0, !(s.mib >= 0):
		return errors.New("want counts, sizes and times above 0")
	case s.command(0) == "":
		return fmt.Errorf("-kind %s: want log, queue, quiet or pool", s.kind)
	case slices.ContainsFunc(s.disturb, func(name string) bool { return disturbances[name] == nil }):
		return fmt.Errorf("-disturb %s: want owner or death", strings.Join(s.disturb, ","))
	}
	return nil
}

func (s settings) allCores() int { return s.homes*s.homeCores + s.hosts*s.cores }

// coresOf returns the cores of a node. Nodes count from 0, and the homes come first.
func (s settings) coresOf(node int) float64 {
	if node < s.homes {
		return float64(s.homeCores)
	}
	return float64(s.cores)
}

// command returns the shell line that runs the workers of a home, or "" for an unknown kind.
func (s settings) command(home int) string {
	args := fmt.Sprint(home, s.mib, s.rewrite.Seconds(), s.task.Seconds())
	switch s.kind {
	case "log", "quiet":
		return fmt.Sprintf("for i in $(seq %d); do ./worker %s %s & done; wait", s.workers, args, s.kind)
	case "queue":
		return fmt.Sprintf("seq %d | mosixctl run --queue ./worker %s log", s.workers, args)
	case "pool":
		return fmt.Sprintf("/usr/bin/python3 pool.py %d %s", s.workers, args)
	}
	return ""
}
