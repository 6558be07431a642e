// Package handover takes a queue to another node, for mosixctl rehome. Its one invariant: the receiver
// starts the queue only after the sender has recorded that it has moved.
//
// The queue's own process is the sender. The steps on the connection are:
//
//  1. The sender makes an offer. The receiver refuses it, or says which places it shares.
//  2. The sender sends its files as a tar archive. The receiver syncs them, and answers with the new name.
//  3. The sender records the move, and says so. The receiver starts the queue, and answers with its state.
//
// Step 1 alone is a check, for which the queue need not pause.
package handover

import (
	"path/filepath"
	"strings"

	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

// offer describes a queue to the receiver.
type offer struct {
	Queue       api.Queue    `json:"queue"`
	Needs       record.Words `json:"needs"` // paths that must exist
	Log         place        `json:"joblog"`
	Checkpoints place        `json:"checkpoints"`
}

// place is the path of --joblog or --dir. It is empty if the queue lacks that flag.
type place struct {
	Path checkpoint.Text `json:"path"`
	// Probe is a new file on the same file system. A receiver that sees it shares the place.
	Probe checkpoint.Text `json:"probe"`
}

// contains reports whether other lies below p.
func (p place) contains(other place) bool {
	return p.Path != "" && strings.HasPrefix(filepath.Clean(string(other.Path)), filepath.Clean(string(p.Path))+"/")
}

// shared is the answer to an offer. The files of a shared place are not sent.
type shared struct {
	Log         bool `json:"joblog"`
	Checkpoints bool `json:"checkpoints"`
}

// trees has the files and directories of an archive: their local paths, by their names in the archive.
type trees map[string]string

// treesOf returns the files that travel, for the record of either side. checkpoints is the path of --dir.
func treesOf(r record.Record, s record.State, checkpoints checkpoint.Text, sh shared) trees {
	t := trees{"plan": r.Path(record.PlanFile), "stdout": string(s.Output), "stderr": r.Path(record.Stderr)}
	if !sh.Log {
		t["log"] = string(s.Log)
		t["waiting"] = queue.OutputDir(string(s.Log))
	}
	if !sh.Checkpoints {
		t["checkpoints"] = string(checkpoints)
	}
	return t
}
