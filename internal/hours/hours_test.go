package hours

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // for machines without zone files
)

// listed prints the ranges of w in a week without a change of time, from Monday 00:00 on.
func listed(w Week) string {
	var out []string
	monday, was := time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC), false
	for m := range week + 1 {
		t := monday.Add(time.Duration(m) * time.Minute)
		is := m < week && w.Contains(t)
		if is && !was {
			out = append(out, t.Format("Mon15:04-"))
		} else if was && !is {
			out[len(out)-1] += t.Format("Mon15:04")
		}
		was = is
	}
	return strings.Join(out, " ")
}

// accepted has the ways to write each set of hours. A | separates the items of a list.
var accepted = map[string][]string{
	"Mon00:00-Mon00:00": {"", " ", "always", "daily", "Mon-Sun", "00:00-24:00", "0:00-23:59", "0-24", "weekdays, weekends"},
	"Mon00:00-Sat00:00": {"Mon-Fri", "mon–fri", "MON — FRI", "Mon−Fri", "Monday to Friday", "mo-fr", "Mon..Fri", "Mon.-Fri.", "Mon--Fri", "weekdays", "Mon\u00a0-\u202fFri", "\u200bMon‑Fri",
		"Mon,Tues,Weds,Thurs, and Fri", "mon tue wed thu fri", "Mondays through Fridays"},
	"Sat00:00-Mon00:00":                   {"Sat,Sun", "weekends", "Weekend", "Sat & Sun", "Sat|Sun", "Sat; Sun;", "Sat\r\nSun", "Sat-Sun,", "Sat||Sun"},
	"Mon00:00-Tue00:00 Fri00:00-Mon00:00": {"Fri-Mon"},
	"Wed19:00-Thu07:00": {"Wed 19:00-07:00", "wed 7pm-7am", "Wed 7 PM – 7 AM", "Wed 7p.m. to 7a.m.", "Wed 19.00-7.00", "Wed: 19-7", "Wed 1900-0700", "Wed 19h-7h", "Wed 19h00-07h00", "Wed 19..7",
		"Wed 19:00:00-07:00:00", "Wed\u00a019:00\u00a0-\u00a007:00", "from 7pm until 07:00 on Wednesdays", "19:00-07:00 Wed", "Wed, 19:00-07:00", "Wed 7:00\u202fPM-7:00\u202fAM", "Wed 19:00-24:00|Thu 00:00-07:00"},
	"Wed19:30-Thu00:00":                   {"Wed 19:30-24:00", "Wed 19:30-00:00", "Wed 7.30pm-midnight", "Wed 7:30pm-12am", "Wed 19:30-23:59"},
	"Wed00:00-Wed12:00":                   {"Wed midnight-noon", "Wed 12am-12pm", "Wed 0-12", "Tue 24:00-12:00"},
	"Wed08:00-Wed12:00 Wed13:00-Wed14:00": {"Wed 8-12, 13-14", "Wed 8:00-12:00 and 1pm-2pm", "8-12,13-14 Wed"},
	"Mon00:00-Mon06:00 Sun22:00-Mon00:00": {"Sun 22:00-06:00"},
	"Mon00:00-Mon07:00 Mon19:00-Tue07:00 Tue19:00-Wed07:00 Wed19:00-Thu07:00 Thu19:00-Fri07:00 Fri19:00-Sat07:00 Sat19:00-Sun07:00 Sun19:00-Mon00:00": {"19:00-07:00", "7pm-7am", "daily 19-07"},
	"Mon19:00-Tue07:00 Tue19:00-Wed07:00 Wed19:00-Thu07:00 Thu19:00-Fri07:00 Fri19:00-Mon00:00": {
		"Mon-Fri 19:00-07:00|Sat,Sun", "Mon-Fri 19:00-07:00, Sat,Sun", "weekends; weekdays 7pm-7am"},
}

func TestAccepted(t *testing.T) {
	for want, texts := range accepted {
		for _, text := range texts {
			if w, err := Parse(strings.Split(text, "|")...); err != nil || listed(w) != want {
				t.Errorf("%q is %s, %v; want %s", text, listed(w), err, want)
			}
		}
	}
}

// refused has a part of the message for each text.
var refused = map[string]string{
	"7pm": `"7pm" is a single time`, "Mon-Fri 19:00": `"19:00" is a single time`, "19:00-": "single time", "19:00 07:00": "single time",
	"9-5": "morning or evening", "9:00-5:00": "morning or evening", "7-11pm": "morning or evening", "7pm-7": "morning or evening", "09:00-5:00": "morning or evening",
	"07:00-07:00": "ends when it begins", "00:00-00:00": "ends when it begins", "24:00-00:00": "ends when it begins",
	"19:00-25:00": `"25:00" is not a time of day`, "19:60-20:00": `"19:60"`, "19:00-24:01": `"24:01"`, "19pm-7am": "the hour is 1 to 12",
	"19:5-20:00": `"19:5" is not a time of day`, "19.5-20": `"19.5"`, "19:000-20:00": `"19:000"`, "19000-2000": `"19000"`, "19:00:30-20:00": "has seconds",
	"Mo-Do": `"do" is not a day`, "Mon-Fir": `"fir" is not a day`, "M-F": `"m" is not a day`, "19:00-07:00 UTC": `"utc" is not a day`, "Sat/Sun": `"/" is not a day`, "not Mon": `"not"`,
	"Mon-": "between two days", "Mon-Wed-Fri": "between two days", "Mon-19:00": "between two days", "weekdays-Sat": "between two days",
	"Fri 19:00 - Mon 07:00": "cannot name the day of its end", ",": "no days or hours before it", "from": "no days and no hours",
	"19:00-07:00, Sat,Sun": "to which days", "19-7 Mon 8-9 Tue": "to which days", "Sat,Sun, Mon-Fri 19:00-07:00": "for all these days",
}

func TestRefused(t *testing.T) {
	for text, want := range refused {
		if w, err := Parse("Sun", text); err == nil || !strings.HasPrefix(err.Error(), fmt.Sprintf("%q: ", text)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %s, %v; want an error with %s", text, listed(w), err, want)
		}
	}
}

func zone(t testing.TB, name string) *time.Location {
	t.Helper()
	z, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// TestNext: in Berlin, 02:00 became 03:00 on Sunday 2026-03-29, and 03:00 became 02:00 on Sunday
// 2026-10-25. In Santiago, 00:00 became 01:00 on Sunday 2026-09-06.
func TestNext(t *testing.T) {
	for _, c := range []struct{ name, zone, hours, at, next string }{
		{"before the first second", "UTC", "Mon-Fri 19:00-07:00", "01-05T18:59:59Z", "01-05T19:00:00Z"},
		{"the first second", "UTC", "Mon-Fri 19:00-07:00", "01-05T19:00:00Z", ""},
		{"midnight is no bound", "UTC", "Mon-Fri 19:00-07:00", "01-06T00:00:00Z", ""},
		{"the last second of Friday's night", "UTC", "Mon-Fri 19:00-07:00", "01-10T06:59:59Z", ""},
		{"after it", "UTC", "Mon-Fri 19:00-07:00", "01-10T07:00:00Z", "01-12T19:00:00Z"},
		{"Monday morning belongs to Sunday", "UTC", "Mon-Fri 19:00-07:00", "01-12T03:00:00Z", "01-12T19:00:00Z"},
		{"a day ends at local midnight", "Asia/Kolkata", "Sat", "01-10T23:59:59+05:30", ""},
		{"and begins there", "Asia/Kolkata", "Sat", "01-11T00:00:00+05:30", "01-17T00:00:00+05:30"},
		{"a short night ends at 07:00", "Europe/Berlin", "19:00-07:00", "03-29T07:00:00+02:00", "03-29T19:00:00+02:00"},
		{"a long night lasts until 07:00", "Europe/Berlin", "19:00-07:00", "10-25T06:59:59+01:00", ""},
		{"waiting over a short night", "Europe/Berlin", "Mon", "03-28T12:00:00+01:00", "03-30T00:00:00+02:00"},
		{"waiting over a long night", "Europe/Berlin", "Mon", "10-24T12:00:00+02:00", "10-26T00:00:00+01:00"},
		{"a skipped beginning", "Europe/Berlin", "02:30-06:00", "03-29T01:00:00+01:00", "03-29T03:00:00+02:00"},
		{"before a skipped end", "Europe/Berlin", "22:00-02:30", "03-29T01:59:59+01:00", ""},
		{"a skipped end", "Europe/Berlin", "22:00-02:30", "03-29T03:00:00+02:00", "03-29T22:00:00+02:00"},
		{"a skipped range", "Europe/Berlin", "Sun 02:10-02:50", "03-22T12:00:00+01:00", "04-05T02:10:00+02:00"},
		{"a skipped midnight", "America/Santiago", "Sun", "09-05T12:00:00-04:00", "09-06T01:00:00-03:00"},
		{"a repeated beginning, first", "Europe/Berlin", "02:30-06:00", "10-25T02:00:00+02:00", "10-25T02:30:00+02:00"},
		{"a repeated beginning, second", "Europe/Berlin", "02:30-06:00", "10-25T02:00:00+01:00", "10-25T02:30:00+01:00"},
		{"a repeated end, first", "Europe/Berlin", "22:00-02:30", "10-25T02:30:00+02:00", "10-25T02:00:00+01:00"},
		{"a repeated end, second", "Europe/Berlin", "22:00-02:30", "10-25T02:30:00+01:00", "10-25T22:00:00+01:00"},
	} {
		w, err := Parse(c.hours)
		if err != nil {
			t.Fatal(err)
		}
		at, err := time.Parse(time.RFC3339, "2026-"+c.at)
		if err != nil {
			t.Fatal(err)
		}
		at, want := at.In(zone(t, c.zone)), c.next
		if want == "" {
			want = c.at
		}
		if got := w.Next(at).Format(time.RFC3339); got != "2026-"+want || w.Contains(at) != (c.next == "") {
			t.Errorf("%s: %s contains %s: %v; next is %s, want %s", c.name, c.hours, c.at, w.Contains(at), got, want)
		}
	}
}

// FuzzParse checks that accepted hours read back, and that Next agrees with a look at each minute.
func FuzzParse(f *testing.F) {
	for _, texts := range accepted {
		f.Add(texts[len(texts)-1], uint32(1774738800), uint8(0)) // before summer time begins in Berlin
	}
	for text := range refused {
		f.Add(text, uint32(0), uint8(1))
	}
	f.Add("Tue", uint32(2240568000), uint8(0)) // the last day of a leap year, after the zone's table
	zones := []*time.Location{zone(f, "Europe/Berlin"), zone(f, "America/Santiago"), zone(f, "Australia/Lord_Howe"), zone(f, "Pacific/Apia")}
	f.Fuzz(func(t *testing.T, text string, unix uint32, z uint8) {
		w, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(w.String()); err != nil || !reflect.DeepEqual(again, w) {
			t.Fatalf("%q reads back as %q, %v", text, again, err)
		}
		at := time.Unix(int64(unix), 0).In(zones[int(z)%len(zones)])
		want := at
		for !w.Contains(want) {
			want = want.Truncate(time.Minute).Add(time.Minute)
		}
		if got := w.Next(at); !got.Equal(want) {
			t.Errorf("%q from %v: %v, want %v", text, at, got, want)
		}
	})
}
