package api

// Reload answers a request to read the configuration again.
type Reload struct {
	Applied []string `json:"applied"`           // keys whose new values are in force
	Restart []string `json:"restart"`           // keys whose new values need a restart
	Ignored []string `json:"ignored,omitempty"` // as in ConfigState
}

// ConfigState compares the configuration files of a node with what its agent runs with.
type ConfigState struct {
	File    string   `json:"file"`              // the main file
	Error   string   `json:"error,omitempty"`   // why the files are invalid
	Reload  []string `json:"reload,omitempty"`  // changed keys that a reload would apply
	Restart []string `json:"restart,omitempty"` // changed keys that need a restart
	Ignored []string `json:"ignored,omitempty"` // files in conf.d whose names do not end in .toml
}
