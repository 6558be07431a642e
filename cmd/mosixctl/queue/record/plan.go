package record

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/replace"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

// Plan has all that another process needs to run a queue.
type Plan struct {
	Flags   Words           `json:"flags"` // the arguments of mosixctl before the command
	Command Words           `json:"command"`
	Lists   []Words         `json:"lists"` // of inputs
	Env     Words           `json:"env"`
	Dir     checkpoint.Text `json:"dir"`
	Umask   int             `json:"umask"`
	Nice    int             `json:"nice"`
	Log     checkpoint.Text `json:"joblog"` // the absolute path of --joblog; empty: none
	// OldLogBytes is as in queue.Options. With it, a continued queue does not repeat its own failures.
	OldLogBytes int64 `json:"old_log_bytes"`
	BeganUnixMS int64 `json:"began_unix_ms"`
}

// Words are strings of any bytes. JSON has each as a checkpoint.Text.
type Words []string

// MarshalJSON implements json.Marshaler.
func (w Words) MarshalJSON() ([]byte, error) {
	texts := make([]checkpoint.Text, len(w))
	for i, word := range w {
		texts[i] = checkpoint.Text(word)
	}
	return json.Marshal(texts)
}

// UnmarshalJSON implements json.Unmarshaler.
func (w *Words) UnmarshalJSON(b []byte) error {
	var texts []checkpoint.Text
	err := json.Unmarshal(b, &texts)
	*w = make(Words, len(texts))
	for i, text := range texts {
		(*w)[i] = string(text)
	}
	return err
}

// NewPlan returns the plan of a queue that this process begins. log is the value of --joblog.
func NewPlan(flags, command []string, lists [][]string, log string) (*Plan, error) {
	dir, _ := os.Getwd()                            // a queue in a terminal also runs in a removed directory
	status, _ := procfs.Default.Status(os.Getpid()) // and without /proc; Start fails in both cases
	priority, err := syscall.Getpriority(syscall.PRIO_PROCESS, 0)
	if err != nil {
		return nil, fmt.Errorf("read the nice value: %w", err)
	}
	p := &Plan{Flags: flags, Command: command, Env: os.Environ(), Dir: checkpoint.Text(dir), Umask: int(status.Umask),
		Nice: 20 - priority, OldLogBytes: 1, BeganUnixMS: time.Now().UnixMilli()}
	for _, list := range lists {
		p.Lists = append(p.Lists, list)
	}
	p.Log = p.Abs(log)
	if st, err := os.Stat(log); err == nil {
		p.OldLogBytes = max(st.Size(), 1) // 0 would mean no limit
	}
	return p, nil
}

// Abs makes a path of the queue absolute, unless it is empty. It keeps "..", which may follow a symbolic link.
func (p *Plan) Abs(path string) checkpoint.Text {
	if path == "" || filepath.IsAbs(path) {
		return checkpoint.Text(path)
	}
	return cmp.Or(p.Dir, ".") + "/" + checkpoint.Text(path)
}

// Inputs returns the lists of inputs.
func (p *Plan) Inputs() (lists [][]string) {
	for _, list := range p.Lists {
		lists = append(lists, list)
	}
	return lists
}

// NewState returns the state of the queue before its first job. total is the number of jobs.
func (p *Plan) NewState(node id.Node, total int) State {
	title := strings.Join(p.Command, " ")
	if title == "" && len(p.Lists) > 0 && len(p.Lists[0]) > 0 {
		title = p.Lists[0][0] + "; …"
	}
	title = strings.ToValidUTF8(title[:min(len(title), api.MaxQueueText)], "?")
	return State{Log: p.Log, Queue: api.Queue{Node: node, State: api.QueueRunning, Command: title, Total: total, BeganUnixMS: p.BeganUnixMS}}
}

func parsePlan(b []byte) (*Plan, error) {
	p := &Plan{}
	if err := json.Unmarshal(b, p); err != nil {
		return nil, err
	}
	if len(p.Flags) == 0 || !filepath.IsAbs(string(p.Dir)) {
		return nil, errors.New("it has no command line, or no working directory")
	}
	return p, nil
}

// Plan reads the plan of a detached queue.
func (r Record) Plan() (*Plan, error) {
	b, err := os.ReadFile(r.Path(PlanFile))
	if err != nil {
		return nil, err
	}
	p, err := parsePlan(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", r.Path(PlanFile), err)
	}
	return p, nil
}

// SetPlan stores the plan.
func (h *Held) SetPlan(p *Plan) error {
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return replace.File(h.Path(PlanFile), b, 0o600)
}
