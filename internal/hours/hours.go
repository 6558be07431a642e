// Package hours reads weekly hours such as "Mon-Fri 19:00-07:00", and says whether a time is within
// them. Its one invariant: only the weekday, hour and minute that a clock on the wall shows decide,
// also while summer time begins or ends.
package hours

import (
	"slices"
	"strings"
	"time"
)

// Lengths in minutes.
const (
	day  = 24 * 60
	week = 7 * day
)

// Week is a set of hours that repeats each week. The zero Week contains all hours.
type Week struct {
	text  string
	spans []span
}

// span is a range of minutes. It begins at from, counted from Sunday 00:00.
type span struct{ from, length int }

// String returns the hours as they were written, with "; " between items. Parse reads it back.
func (w Week) String() string { return w.text }

// Contains reports whether t is within the hours, in the time zone of t.
func (w Week) Contains(t time.Time) bool {
	m := minuteOfWeek(t)
	return len(w.spans) == 0 || slices.ContainsFunc(w.spans, func(s span) bool { return mod(m-s.from, week) < s.length })
}

// Next returns the first time from t on that is within the hours, in the time zone of t.
func (w Week) Next(t time.Time) time.Time {
	for !w.Contains(t) {
		m, wait := minuteOfWeek(t), week
		for _, s := range w.spans {
			wait = min(wait, mod(s.from-m, week))
		}
		_, change := t.ZoneBounds()
		next := t.Add(time.Duration(wait)*time.Minute - time.Duration(t.Second())*time.Second - time.Duration(t.Nanosecond()))
		if change.After(t) && change.Before(next) { // the clock on the wall jumps first
			next = change
		}
		t = next
	}
	return t
}

func minuteOfWeek(t time.Time) int { return int(t.Weekday())*day + t.Hour()*60 + t.Minute() }

// mod returns the remainder of a / b that is not negative.
func mod(a, b int) int { return (a%b + b) % b }

// Parse reads hours. An item has days, ranges of hours, or days and their hours; a semicolon also
// separates items. A range that passes midnight belongs to the day on which it begins. No item, or
// only a blank one, means all hours.
func Parse(items ...string) (Week, error) {
	var w Week
	var texts []string
	for item := range strings.FieldsFuncSeq(strings.Join(items, ";"), func(r rune) bool { return r == ';' || r == '\n' }) {
		if item = strings.Join(strings.Fields(item), " "); item == "" {
			continue
		}
		spans, err := parseItem(item)
		if err != nil {
			return Week{}, err
		}
		w.spans, texts = append(w.spans, spans...), append(texts, item)
	}
	w.text = strings.Join(texts, "; ")
	return w, nil
}
