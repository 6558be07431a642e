package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ExpectErrors allows the agents to log errors that contain one of the texts. A test calls it where
// it causes such an error.
func (c *Cluster) ExpectErrors(texts ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected = append(c.expected, texts...)
}

// CheckLogs returns the unexpected errors that the agents have logged. Call it before Down.
func (c *Cluster) CheckLogs() (all error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.Nodes() {
		log, err := c.AgentLog(n.Name)
		if lines := unexpectedErrors(log, c.expected); len(lines) > 0 {
			err = fmt.Errorf("the agent of %s has logged errors; call ExpectErrors if the test causes them:\n%s", n.Name, strings.Join(lines, ""))
		}
		all = errors.Join(all, err)
	}
	return all
}

// unexpectedErrors returns the lines of level ERROR that contain none of the expected texts.
func unexpectedErrors(log string, expected []string) (lines []string) {
	for line := range strings.Lines(log) {
		has := func(text string) bool { return strings.Contains(line, text) }
		if has("level=ERROR ") && !slices.ContainsFunc(expected, has) {
			lines = append(lines, line)
		}
	}
	return lines
}
