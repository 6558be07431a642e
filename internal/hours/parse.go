package hours

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// kind is the kind of a token. A sequence of kinds is a string, which the patterns below match.
type kind byte

const (
	oneDay   kind = 'd'
	manyDays kind = 'D' // a word such as "weekends"
	clock    kind = 't'
	dash     kind = '-'
	comma    kind = ','
	filler   kind = ' ' // means nothing, and is dropped
)

type token struct {
	kind kind
	text string

	first, last time.Weekday // of oneDay and manyDays

	minute int  // of a clock, counted from 00:00
	twelve bool // the clock has am or pm
	vague  bool // the clock could also be one that lacks its pm, as "7" and "7:00"
}

var words = map[string]token{
	"weekday": {kind: manyDays, first: time.Monday, last: time.Friday},
	"workday": {kind: manyDays, first: time.Monday, last: time.Friday},
	"weekend": {kind: manyDays, first: time.Saturday, last: time.Sunday},
	"daily":   {kind: manyDays, last: time.Saturday},
	"always":  {kind: manyDays, last: time.Saturday},

	"noon": {kind: clock, minute: day / 2}, "midnight": {kind: clock},

	"-": {kind: dash}, "..": {kind: dash}, "to": {kind: dash}, "until": {kind: dash}, "till": {kind: dash}, "through": {kind: dash}, "thru": {kind: dash},
	",": {kind: comma}, "&": {kind: comma}, "+": {kind: comma}, "and": {kind: comma},
	":": {kind: filler}, ".": {kind: filler}, "from": {kind: filler}, "on": {kind: filler},
}

var (
	// lexeme matches the next token. The groups are the hour, minute, second and a or p of a clock.
	lexeme = regexp.MustCompile(`^(?:(\d\d?)(?:[:.h]?(\d\d)(?::(\d\d))?)?(?: ?([ap])\.?m\b| ?h\b)?|\pL+|\.\.|.)`)
	// group matches days with their hours. Either may be missing.
	group = regexp.MustCompile(`^((?:(?:d-d|d|D),?)*)((?:t-t,?)*)`)
	// hoursFirst matches a whole item that has its hours before its days.
	hoursFirst = regexp.MustCompile(`^((?:t-t,?)*t-t)[dD][-dD,]*$`)
)

// plain maps the characters that word processors and other keyboards produce to those of lexeme.
func plain(r rune) rune {
	switch {
	case unicode.Is(unicode.Pd, r) || r == '−':
		return '-'
	case unicode.Is(unicode.Cf, r): // such as a zero-width space
		return -1
	}
	return unicode.ToLower(r)
}

func scan(item string) (tokens []token, err error) {
	for rest := strings.Map(plain, item); ; {
		if rest = strings.TrimLeft(rest, " "); rest == "" {
			return tokens, nil
		}
		m := lexeme.FindStringSubmatch(rest)
		var t token
		if m[1] == "" {
			t, err = scanWord(m[0])
		} else if run := rest[:len(rest)-len(strings.TrimLeft(rest, "0123456789:."))]; len(strings.TrimRight(run, ":.")) > len(m[0]) && !strings.HasPrefix(rest[len(m[0]):], "..") {
			err = fmt.Errorf("%q is not a time of day: write it as 19:00 or 7pm", run)
		} else {
			t, err = scanClock(m)
		}
		if err != nil {
			return nil, err
		}
		if t.text, rest = m[0], rest[len(m[0]):]; t.kind != filler {
			tokens = append(tokens, t)
		}
	}
}

func scanWord(word string) (token, error) {
	singular := strings.TrimSuffix(word, "s")
	for _, w := range []string{word, singular} {
		if t, ok := words[w]; ok {
			return t, nil
		}
	}
	for d := time.Sunday; d <= time.Saturday; d++ {
		if len(singular) >= 2 && strings.HasPrefix(strings.ToLower(d.String()), singular) {
			return token{kind: oneDay, first: d, last: d}, nil
		}
	}
	return token{}, fmt.Errorf("%q is not a day or a time: want English days (Mon, Mon-Fri, weekends) and local hours (19:00-07:00, 7pm-7am)", word)
}

// scanClock converts a match of lexeme.
func scanClock(m []string) (token, error) {
	number := func(digits string) int {
		n, _ := strconv.Atoi("0" + digits) // lexeme admits at most two digits
		return n
	}
	hour, minute := number(m[1]), number(m[2])
	t := token{kind: clock, twelve: m[4] != ""}
	switch {
	case minute > 59 || hour*60+minute > day:
		return t, fmt.Errorf("%q is not a time of day: want 00:00 to 24:00", m[0])
	case number(m[3]) != 0:
		return t, fmt.Errorf("%q has seconds: want whole minutes", m[0])
	case t.twelve && (hour < 1 || hour > 12):
		return t, fmt.Errorf("%q is not a time of day: with am or pm, the hour is 1 to 12", m[0])
	case m[4] == "a":
		hour %= 12
	case m[4] == "p":
		hour = hour%12 + 12
	default:
		t.vague = hour <= 12 && m[1][0] != '0'
	}
	t.minute = hour*60 + minute
	return t, nil
}

func kinds(tokens []token) string {
	b := make([]byte, len(tokens))
	for i, t := range tokens {
		b[i] = byte(t.kind)
	}
	return string(b)
}

// parseItem returns at least one span, or an error that begins with the item.
func parseItem(item string) ([]span, error) {
	tokens, err := scan(item)
	var spans []span
	if err == nil {
		spans, err = parseTokens(tokens)
	}
	if err != nil {
		return nil, fmt.Errorf("%q: %w", item, err)
	}
	return spans, nil
}

func parseTokens(tokens []token) (spans []span, err error) {
	tokens = slices.CompactFunc(tokens, func(a, b token) bool { return a.kind == b.kind && (a.kind == comma || a.kind == dash) }) // ", and" and "--"
	if m := hoursFirst.FindStringSubmatch(kinds(tokens)); m != nil {
		tokens = slices.Concat(tokens[len(m[1]):], tokens[:len(m[1])])
	}
	for len(tokens) > 0 || spans == nil {
		m := group.FindStringSubmatch(kinds(tokens))
		days, ranges, rest := tokens[:len(m[1])], tokens[len(m[1]):len(m[0])], tokens[len(m[0]):]
		switch {
		case m[0] == "":
			return nil, misplaced(rest)
		case len(days) == 0 && len(rest) > 0 && (rest[0].kind == oneDay || rest[0].kind == manyDays):
			return nil, errors.New(`it is not clear to which days the first hours belong: write days before their hours, or make a list: ["19:00-07:00", "Sat,Sun"]`)
		}
		more, err := parseGroup(days, ranges)
		if err != nil {
			return nil, err
		}
		spans, tokens = append(spans, more...), rest
	}
	return spans, nil
}

// misplaced explains why group does not match the beginning of rest.
func misplaced(rest []token) error {
	switch k := kinds(rest); {
	case k == "":
		return errors.New("it has no days and no hours")
	case strings.HasPrefix(k, "t-d"):
		return errors.New(`a range of hours cannot name the day of its end: write "Mon 19:00-07:00" for one night, and a list for more: ["Fri 19:00-24:00", "Sat,Sun", "Mon 00:00-07:00"]`)
	case k[0] == byte(clock):
		return fmt.Errorf("%q is a single time: want a beginning and an end, such as 19:00-07:00 or 7pm-7am", rest[0].text)
	case k[0] == byte(dash):
		return fmt.Errorf("%q must stand between two days or two times, as in Mon-Fri 19:00-07:00", rest[0].text)
	}
	return fmt.Errorf("%q has no days or hours before it", rest[0].text)
}

// parseGroup converts the two parts of a match of group.
func parseGroup(days, ranges []token) (spans []span, err error) {
	on, terms := map[time.Weekday]bool{}, 0
	for i, t := range days {
		if t.kind == comma || t.kind == dash || i > 0 && days[i-1].kind == dash {
			continue
		}
		if terms++; i+2 < len(days) && days[i+1].kind == dash {
			t.last = days[i+2].last
		}
		for d := range mod(int(t.last-t.first), 7) + 1 {
			on[(t.first+time.Weekday(d))%7] = true
		}
	}
	if len(on) == 7 && terms > 1 && terms < 7 && len(ranges) > 0 { // as in "Sat,Sun, Mon-Fri 19:00-07:00"
		return nil, errors.New(`it is not clear whether the hours hold for all these days: leave the days out, or make a list: ["Sat,Sun", "Mon-Fri 19:00-07:00"]`)
	}
	var daily []span
	for i, t := range ranges {
		if t.kind == dash {
			s, err := parseRange(ranges[i-1], ranges[i+1])
			if err != nil {
				return nil, err
			}
			daily = append(daily, s)
		}
	}
	if daily == nil {
		daily = []span{{0, day}}
	}
	for d := range 7 {
		if on[time.Weekday(d)] || len(on) == 0 {
			for _, s := range daily {
				spans = append(spans, span{d*day + s.from, s.length})
			}
		}
	}
	return spans, nil
}

// parseRange returns the span between two clocks, as if it began on Sunday.
func parseRange(from, to token) (span, error) {
	if to.minute == day-1 { // 23:59 means the end of the day
		to.minute = day
	}
	switch length := mod(to.minute-from.minute, day); {
	case to.minute-from.minute == day:
		return span{0, day}, nil
	case from.twelve && to.vague || from.vague && to.twelve || to.vague && to.minute < from.minute && from.minute < 13*60:
		return span{}, fmt.Errorf("it is not clear whether %s to %s means morning or evening: write am or pm twice (9am-5pm), or 24 hours with two digits (09:00-17:00)", from.text, to.text)
	case length == 0:
		return span{}, fmt.Errorf("%s to %s ends when it begins: write 00:00-24:00 for a whole day", from.text, to.text)
	default:
		return span{from.minute, length}, nil
	}
}
