package wide

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/wide/plan"
	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/node/control"
	"mosix/node/sampler"
)

// The time between two questions to the agent: during a build, and while no tool takes tokens.
const (
	busyPause = time.Second
	idlePause = 10 * time.Second
)

// plainPath matches a directory that needs no quotes in MAKEFLAGS, and is short enough for a socket.
var plainPath = regexp.MustCompile(`^/[\w./-]{0,70}$`)

// Options are the settings of a jobserver.
type Options struct {
	Command int  // the PID of the command
	Count   int  // as in Run
	Local   int  // the processors of home
	Fixed   bool // keep Count, and do not follow the cluster
	Agent   *control.Client
	Ready   func(dir string) error // called when tools can connect
}

type server struct {
	Options
	started time.Time
	groups  []string // the control groups of the command
	tokens  *tokens
	members *members

	governor   plan.Governor
	room       queue.Room
	survey     survey
	processors int           // as in plan.Facts
	jobs       []procfs.Stat // from the last scan
	emptyScans int           // scans in a row that found no member
}

// Serve is the jobserver. It returns when ctx ends, or the last process of the command.
func Serve(ctx context.Context, o Options) error {
	dir, err := makeDir()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s := &server{Options: o, started: time.Now(), groups: cgroup.Own(), members: newMembers(o.Command, dir), processors: o.Count}
	s.room.Portable = eligible.StartsPortable(os.Environ())
	s.tokens, err = newTokens(dir)
	if err != nil {
		return err
	}
	listener, err := net.Listen("unix", filepath.Join(dir, beginFile))
	if err != nil {
		return err
	}
	defer listener.Close()
	if !o.Fixed {
		s.follow(askAgent(ctx, o.Agent))
	}
	if err := s.adjust(); err != nil {
		return err
	}
	if err := o.Ready(dir); err != nil {
		return err
	}
	return s.run(ctx, accept(listener))
}

func makeDir() (string, error) {
	const pattern = "mosix-wide-"
	if plainPath.MatchString(os.TempDir()) {
		dir, err := os.MkdirTemp("", pattern)
		if err == nil {
			return dir, nil
		}
	}
	return os.MkdirTemp("/tmp", pattern)
}

func accept(listener net.Listener) <-chan net.Conn {
	conns := make(chan net.Conn)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			conns <- conn
		}
	}()
	return conns
}

func (s *server) run(ctx context.Context, builds <-chan net.Conn) (err error) {
	surveys := make(chan survey)
	go s.watchCluster(ctx, surveys)
	tick := time.NewTicker(plan.Period)
	defer tick.Stop()
	for err == nil && s.emptyScans < 2 { // one scan can miss a child whose parent ends during it
		select {
		case <-ctx.Done():
			return nil
		case latest := <-surveys:
			s.follow(latest)
		case <-tick.C:
			err = s.adjust()
		case build := <-builds:
			err = s.begin()
			build.Close()
		}
	}
	return err
}

// watchCluster asks the agent in its own goroutine, so that a slow agent does not delay the tokens.
func (s *server) watchCluster(ctx context.Context, surveys chan<- survey) {
	asked := time.Now()
	for ctx.Err() == nil {
		time.Sleep(busyPause)
		held, free := s.tokens.count()
		if held == 0 && free > 0 && time.Since(asked) < idlePause {
			continue
		}
		surveys <- askAgent(ctx, s.Agent)
		asked = time.Now()
	}
}

// follow counts the processors as a queue does.
func (s *server) follow(latest survey) {
	s.survey = latest
	if s.Fixed {
		return
	}
	byNode := map[id.Node]int{}
	for _, job := range s.jobs {
		byNode[latest.away[job.PID].Where]++
	}
	s.room.Leaving = latest.leaving
	s.processors = max(s.room.Limit(latest.status.Nodes, byNode, time.Now()), s.Local)
}

// begin prepares for a new build, unless another one is under way.
func (s *server) begin() error {
	held, _ := s.tokens.count()
	if held > 0 {
		return nil
	}
	s.governor.Begin(time.Since(s.started))
	return s.adjust()
}

// adjust measures the jobs, and sets the number of tokens.
func (s *server) adjust() error {
	jobs, alive, err := s.members.scan()
	if err != nil {
		return fmt.Errorf("list the processes: %w", err)
	}
	s.jobs = jobs
	s.emptyScans++
	if alive {
		s.emptyScans = 0
	}
	use := s.measure()
	memory, err := s.memoryForJobs(use.atHome)
	if err != nil {
		return fmt.Errorf("read the free memory: %w", err)
	}
	now := time.Since(s.started)
	held, _ := s.tokens.count()
	lost := s.governor.Lost(held, use.threads, now)
	running := held - lost + 1
	largest := max(use.largest, use.total/uint64(running)) // a job can be a pipeline
	facts := plan.Facts{Processors: s.processors, Local: s.Local, Running: running, Memory: memory, Largest: largest}
	s.tokens.want(s.governor.Width(facts, now) - 1)
	s.tokens.retire(lost)
	return nil
}

// usage sums up the jobs. Sizes are bytes of their own memory.
type usage struct {
	threads                int
	largest, total, atHome uint64
}

func (s *server) measure() (u usage) {
	for _, job := range s.jobs {
		status, _ := procfs.Default.Status(job.PID) // zero if the job has ended
		bytes := max(status.OwnBytes(), s.survey.away[job.PID].RSSBytes)
		u.threads += job.Threads
		u.largest = max(u.largest, bytes)
		u.total += bytes
		u.atHome += status.RSSAnonBytes
	}
	return u
}

// memoryForJobs returns the bytes that all jobs may use together. They now use used bytes of home.
// The agent's figure for free memory is too old to be added to that.
func (s *server) memoryForJobs(used uint64) (uint64, error) {
	total, free, err := sampler.Memory(s.groups)
	configured := s.survey.status.Self().MemTotalBytes
	if configured > 0 {
		total = min(total, configured)
	}
	available := min(free+used, total)
	return available - min(available, total/10), err
}
