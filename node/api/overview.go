package api

import "mosix/internal/id"

// Activity answers GET /v1/activity[?all=1]: the processes and the latest moves of one node.
type Activity struct {
	Processes []Process `json:"processes"`
	Moves     []Move    `json:"moves"` // oldest first
	// Gains has the totals of each node.
	Gains []Gains `json:"gains,omitempty"`
	// Trends has the recent load of each node.
	Trends []Trend `json:"trends,omitempty"`
	// Limits has an entry for each home that is at its limit.
	Limits []Limit `json:"limits,omitempty"`
	// Queues has the queues that the asker may see.
	Queues []Queue `json:"queues,omitempty"`
}

// Trend is the load of one node in the last five minutes, or since its agent started.
type Trend struct {
	Node        id.Node `json:"node"`
	CPUs        float64 `json:"cpus"`
	StepSeconds float64 `json:"step_seconds"`
	// BusyPercent has one value for each step, oldest first. At 100, each processor has one thread
	// that runs or waits for it.
	BusyPercent []int `json:"busy_percent"`
}

// Overview answers GET /v1/overview[?all=1]: the activity of all nodes. It lists each process once.
type Overview struct {
	Status
	Activity
	Missing []Missing `json:"missing"`
	UnixMS  int64     `json:"unix_ms"`
}

// Missing is a live node whose activity is not in an Overview.
type Missing struct {
	Node  id.Node `json:"node"`
	Error string  `json:"error"`
}

// Location answers GET /v1/where?pid=N[&from=NODE]. If from is given, the agent delays its answer
// until the process runs on a node other than NODE.
type Location struct {
	Where id.Node `json:"where"`
	Home  id.Node `json:"home"`
	// Start is the field starttime of /proc/PID/stat. It is 0 for a zombie.
	Start uint64 `json:"start,omitempty"`
}

// Health answers GET /v1/health[?probe=NODE]. It holds the data about an agent that mosixctl doctor
// checks.
type Health struct {
	Node    id.Node  `json:"node"`
	Version string   `json:"version"`
	UnixMS  int64    `json:"unix_ms"` // the agent's clock
	Port    int      `json:"port"`
	Seeds   []string `json:"seeds,omitempty"`
	MDNS    bool     `json:"mdns"`
	Policy  string   `json:"policy"`
	Lacks   []string `json:"lacks,omitempty"` // required features that its kernel lacks
	Full    string   `json:"full,omitempty"`  // which guest limit is reached, if any
	Held    []Left   `json:"held,omitempty"`  // busy processes that the balancer may not move
	// CgroupError says why the agent could not set up the control group for guests.
	CgroupError string `json:"cgroup_error,omitempty"`
	// LimitsGuests means that the configuration limits the processors or the memory of all guests.
	LimitsGuests bool `json:"limits_guests,omitempty"`
	// ProbeError says why the agent cannot connect to the ports of the node named by probe.
	ProbeError string `json:"probe_error,omitempty"`
	// Config compares the files with what the agent runs with.
	Config *ConfigState `json:"config,omitempty"`
}
