package node

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"maps"
	"math"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"mosix/internal/require"
)

// indices are numbers that the administrator's command reports about this node. Expressions of
// --select and of rules may use them by name.
type indices struct {
	*base

	changed chan struct{} // gets a value when the command may have changed

	mu  sync.Mutex
	now map[string]float64
	due bool // the first run of the command has not finished
}

const (
	mostIndices = 32
	indexTime   = 30 * time.Second // time limit for one run of the command
)

// values returns the indices. due is true until the first run of the command has finished.
func (x *indices) values() (now map[string]float64, due bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.now), x.due
}

// watchIndices runs the administrator's command periodically. If the command fails, the old indices
// are discarded.
func (x *indices) watchIndices() {
	failed := ""
	for {
		conf := x.current()
		var now map[string]float64
		var err error
		var again <-chan time.Time
		if conf.Indices != "" {
			now, err = readIndices(x.ctx, conf.Indices)
			again = x.tick.After(time.Duration(conf.IndexEvery))
		}
		x.mu.Lock()
		x.now, x.due = now, false
		x.mu.Unlock()
		if err != nil && x.ctx.Err() == nil && err.Error() != failed {
			x.log.Warn("cannot read the external indices; see indices in the configuration", "command", conf.Indices, "err", err)
		}
		if failed = ""; err != nil {
			failed = err.Error()
		}
		select {
		case <-x.ctx.Done():
			return
		case <-x.changed:
		case <-again:
		}
	}
}

func readIndices(ctx context.Context, command string) (map[string]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, indexTime)
	defer cancel()
	var complaint bytes.Buffer
	c := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	c.Stderr = &complaint
	c.WaitDelay = time.Second
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(complaint.String()))
	}
	return parseIndices(out)
}

var indexName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,31}$`)

// parseIndices reads lines of a name and a number. Lines that begin with # are comments.
func parseIndices(out []byte) (map[string]float64, error) {
	got := map[string]float64{}
	lines := bufio.NewScanner(bytes.NewReader(out))
	for i := 1; lines.Scan(); i++ {
		f := strings.Fields(lines.Text())
		if len(f) == 0 || f[0][0] == '#' {
			continue
		}
		if len(f) != 2 || !indexName.MatchString(f[0]) {
			return nil, fmt.Errorf("line %d: %q is not a name and a number", i, lines.Text())
		}
		if slices.Contains(append(require.Names(), "name", "true", "false"), f[0]) {
			return nil, fmt.Errorf("line %d: %s is a built-in name; choose another one", i, f[0])
		}
		v, err := strconv.ParseFloat(f[1], 64)
		if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
			return nil, fmt.Errorf("line %d: %q is not a number", i, f[1])
		}
		if got[f[0]] = v; len(got) > mostIndices {
			return nil, fmt.Errorf("more than %d indices", mostIndices)
		}
	}
	return got, lines.Err()
}
