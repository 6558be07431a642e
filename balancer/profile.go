package balancer

// This file models how forwarded system calls and memory writes affect the decisions.

// wait returns how long the process would wait for its home on a node, in seconds per second of CPU
// time. That includes the price of protection. At home this is 0.
func (c Candidate) wait(on Node) float64 {
	if on.Name == c.Process.Home {
		return 0
	}
	return max(c.Talk, on.Link.Wait(c.Sends)+c.protection(on).PriceOn(on, c.CPU).Total())
}

// rewritten caps the estimate of the memory that a move sends again because the process wrote to
// it. The unit is the size of the process. Precopy ends when more rounds would not help.
const rewritten = 3

// travels returns the bytes that a move of the process sends: its memory, and the pages that it
// writes during the copy.
func (c Candidate) travels(costs Costs) uint64 {
	bytes := c.Bytes - min(c.Files, c.Bytes)
	if costs.Bandwidth <= 0 {
		return bytes
	}
	again := c.Written * float64(bytes) / costs.Bandwidth
	return bytes + uint64(min(again, rewritten*float64(bytes)))
}
