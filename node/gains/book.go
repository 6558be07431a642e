package gains

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// mostAccounts limits the pairs of user and node in one period. Further pairs are summed as others.
const (
	mostAccounts = 2000
	others       = "(others)"
)

// Book holds the sums of one node: for each day of this week, and in all. It is stored as JSON.
type Book struct {
	SinceUnixMS int64             `json:"since_unix_ms"`
	Days        map[string]period `json:"days"` // by date, such as 2026-12-01
	All         period            `json:"all"`
}

// period has the gains by user, and then by the other node.
type period map[string]map[id.Node]api.Gain

func (p period) add(user string, node id.Node, g api.Gain) period {
	if _, known := p[user][node]; !known {
		accounts := 0
		for _, nodes := range p {
			accounts += len(nodes)
		}
		if accounts >= mostAccounts {
			user, node = others, others
		}
	}
	if p == nil {
		p = period{}
	}
	if p[user] == nil {
		p[user] = map[id.Node]api.Gain{}
	}
	p[user][node] = p[user][node].Plus(g)
	return p
}

// Add enters a gain that a user had with another node.
func (b *Book) Add(now time.Time, user string, node id.Node, g api.Gain) {
	today := now.Format(time.DateOnly)
	if b.Days[today] == nil {
		// Keep a week on both sides, so that a clock that is set back loses nothing.
		first, last := now.AddDate(0, 0, -7).Format(time.DateOnly), now.AddDate(0, 0, 7).Format(time.DateOnly)
		maps.DeleteFunc(b.Days, func(day string, _ period) bool { return day < first || day > last })
	}
	if b.Days == nil {
		b.Days = map[string]period{}
	}
	b.Days[today], b.All = b.Days[today].add(user, node, g), b.All.add(user, node, g)
}

// Report returns the sums for the day and the week of now, and in all.
func (b *Book) Report(now time.Time) api.Gains {
	var week []period
	for back := range (int(now.Weekday())+6)%7 + 1 {
		week = append(week, b.Days[time.Date(now.Year(), now.Month(), now.Day()-back, 12, 0, 0, 0, time.UTC).Format(time.DateOnly)])
	}
	return api.Gains{SinceUnixMS: b.SinceUnixMS, Today: sum(week[0]), Week: sum(week...), All: sum(b.All)}
}

func sum(periods ...period) (out api.GainPeriod) {
	users, nodes := map[string]api.Gain{}, map[string]api.Gain{}
	for _, p := range periods {
		for _, user := range slices.Sorted(maps.Keys(p)) { // a fixed order gives the same rounding each time
			for _, node := range slices.Sorted(maps.Keys(p[user])) {
				g := p[user][node]
				out.Gain, users[user], nodes[string(node)] = out.Plus(g), users[user].Plus(g), nodes[string(node)].Plus(g)
			}
		}
	}
	out.Users, out.Nodes = byName(users), byName(nodes)
	return out
}

func byName(gains map[string]api.Gain) (out []api.NamedGain) {
	for name, g := range gains {
		out = append(out, api.NamedGain{Name: name, Gain: g})
	}
	slices.SortFunc(out, func(a, b api.NamedGain) int { return cmp.Compare(a.Name, b.Name) })
	return out
}
