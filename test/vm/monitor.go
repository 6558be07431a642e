package vm

import (
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"time"
)

func (v *VM) monitor() string { return filepath.Join(v.dir, "monitor") }

// ask executes a command of qemu's machine protocol (QMP), and decodes its result into result.
func (v *VM) ask(command string, result any) error {
	c, err := net.Dial("unix", v.monitor())
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	line := NewLine(c)
	var answer struct{ Return, Error json.RawMessage }
	for _, name := range []string{"qmp_capabilities", command} {
		err := line.Send(map[string]string{"execute": name})
		for answer.Return = nil; err == nil && answer.Return == nil; { // skips the greeting and events
			if err = line.Receive(&answer); answer.Error != nil {
				err = fmt.Errorf("it answers %s", answer.Error)
			}
		}
		if err != nil {
			return fmt.Errorf("send %s to qemu: %w", name, err)
		}
	}
	return json.Unmarshal(answer.Return, result)
}

// asleep reports whether the machine is suspended to RAM.
func (v *VM) asleep() (bool, error) {
	var r struct{ Status string }
	err := v.ask("query-status", &r)
	return r.Status == "suspended", err
}

// wake wakes a machine that is asleep.
func (v *VM) wake() error { return v.ask("system_wakeup", new(struct{})) }
