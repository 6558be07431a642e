package api

import "mosix/internal/id"

// Values of RulesRequest.Op. It can also be OpStay or OpNoStay.
const (
	OpOffer   = "offer"   // the balancer may move the asker's programs where only offered ones move
	OpNoOffer = "nooffer" // undoes OpOffer
)

// RulesRequest is the body of POST /v1/rules. It concerns only the asker's own processes.
type RulesRequest struct {
	Op string `json:"op"`
	// PID confines OpOffer to one process and its descendants.
	PID id.HomePID `json:"pid,omitempty"`
}

// UserRules answers a RulesRequest, and GET /v1/rules. It says what the asker has chosen on this node.
type UserRules struct {
	Node        id.Node  `json:"node"`
	User        string   `json:"user"`
	OnlyOffered bool     `json:"only_offered"` // the balancer of this node moves only what users offer
	NodeStays   bool     `json:"node_stays"`   // root keeps the processes of all users at home
	Stay        bool     `json:"stay"`         // the user keeps all programs at home
	Offer       bool     `json:"offer"`        // the user offers all programs
	File        string   `json:"file"`         // path of the user's rules; "" if the agent reads none
	Exists      bool     `json:"exists"`       // the agent has found the file
	Error       string   `json:"error"`        // why the rules cannot be read; the programs then stay at home
	Warnings    []string `json:"warnings"`     // doubtful lines of the file
	Rules       []Rule   `json:"rules"`
	Moved       int      `json:"moved"` // processes that this request has brought home
	Left        []Left   `json:"left"`  // processes that it could not bring home
}

// Rule is one rule of a rules file, with the keys of that file.
type Rule struct {
	Command   string `json:"command"`
	Container string `json:"container,omitempty"`
	Unit      string `json:"unit,omitempty"`
	Move      string `json:"move,omitempty"`
	Require   string `json:"require,omitempty"`
	Prefer    string `json:"prefer,omitempty"`
	Most      int    `json:"most,omitempty"`
	Protect   string `json:"protect,omitempty"`
}
