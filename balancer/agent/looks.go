package agent

import "time"

// NextLook returns the pause between two searches for new processes. crowd is the number of ready tasks for each
// processor. fruitless is how long the searches have sent no process away. They then become rarer, because they take
// CPU time from a full node. In a crowd, each process still uses little CPU time between two of them.
func NextLook(crowd float64, fruitless time.Duration) time.Duration {
	const shortest, patience, mostFactor = 50 * time.Millisecond, 3 * time.Second, 4
	if fruitless < patience {
		return shortest
	}
	return time.Duration(min(max(crowd, 1), mostFactor) * float64(shortest))
}
