package owner

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"
)

// ZoneFile holds the time zone of the machine.
const ZoneFile = "/etc/localtime"

// Zone follows a file with a time zone. time.Local does not: Go reads it only once.
type Zone struct {
	Path string

	content []byte
	last    *time.Location
	failed  bool
}

// Read returns the present zone. As in the C library, TZ in the environment wins, and a missing file
// means UTC. While the file cannot be read, Read returns the last zone or UTC, and once an error.
func (z *Zone) Read() (*time.Location, error) {
	if _, set := os.LookupEnv("TZ"); set {
		return time.Local, nil
	}
	err, reported := z.load(), z.failed
	if z.failed = err != nil; reported {
		err = nil
	}
	return cmp.Or(z.last, time.UTC), err
}

func (z *Zone) load() error {
	b, err := os.ReadFile(z.Path)
	if errors.Is(err, fs.ErrNotExist) {
		z.last = nil
		return nil
	}
	if err != nil || z.last != nil && bytes.Equal(b, z.content) {
		return err
	}
	zone, err := time.LoadLocationFromTZData("Local", b)
	if err != nil {
		return fmt.Errorf("read %s: %w", z.Path, err)
	}
	z.content, z.last = b, zone
	return nil
}
