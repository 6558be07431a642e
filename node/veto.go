package node

import (
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// This file has the last word on moves that no user has asked for. Between the decision and the
// move, a process can execute another program, and its user can lock it or say stay.

// veto returns why a process of this home may not leave unless a user asks for it, or "". It does not
// wait for the rules of users.
func (n *Node) veto(p id.Process) string {
	if own := n.userRefusal(n.willOf(userOf(p)), p, namesOf(p)); own.What != "" {
		return own.Why
	}
	found, why := n.rulesFor(namesOf(p))
	switch {
	case why != "":
		return why
	case setting(found, func(r rule) bool { return r.Move == moveNever }).Move != "":
		return "a rule of the administrator keeps it here"
	case n.isLocked(p):
		return "it is locked (mosixctl lock)"
	case n.balance.allStay():
		return whyAllStay
	}
	return ""
}

const whyAllStay = "the processes of this node stay at home (mosixctl stay)"

// vetoBut returns a function for home.Order.Veto. It ignores the reason overruled, against which
// the process is already away.
func (n *Node) vetoBut(overruled string) func(id.Process) image.Refusals {
	return func(p id.Process) image.Refusals {
		if why := n.veto(p); why != "" && why != overruled {
			return keptBecause(why)
		}
		return nil
	}
}

func keptBecause(why string) image.Refusals {
	return image.Refusals{{What: api.RefusalKept, Why: "The process stays: " + why + "."}}
}
