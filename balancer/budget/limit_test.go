package budget

import (
	"math"
	"strings"
	"testing"
	"time"
)

// linked returns a home whose link carries 100 bytes a second.
func linked(copies, calls Events) Home {
	return Home{Bandwidth: 100, Flow: Flow{Copies: copies, Calls: calls}}
}

func TestLimit(t *testing.T) {
	for name, c := range map[string]struct {
		home Home
		want Limit
	}{
		"idle":                {Home{}, NoLimit},
		"link not measured":   {Home{Flow: Flow{Copies: Events{In: 1e9}}}, NoLimit},
		"forced copies":       {linked(Events{In: 90}, Events{In: 1}), ByCopies},
		"relaxed copies":      {linked(Events{Relaxed: 75}, Events{}), ByCopies},
		"reads":               {linked(Events{In: 10}, Events{Out: 90}), ByCalls},
		"one direction":       {linked(Events{In: 30}, Events{In: 40}), ByCalls},
		"two directions":      {linked(Events{In: 30}, Events{Out: 40}), NoLimit},
		"moves":               {Home{MovesFill: true}, ByMoves},
		"agent":               {Home{CPUs: 2, Full: true, Use: Use{Agent: 0.8, Busy: 4}}, ByAgent},
		"agent on idle CPUs":  {Home{CPUs: 2, Use: Use{Agent: 0.8, Busy: 4}}, NoLimit},
		"agent of a host":     {Home{CPUs: 2, Full: true, Use: Use{Agent: 0.8}}, NoLimit},
		"agent of a big home": {Home{CPUs: 16, Full: true, Use: Use{Agent: 0.8, Busy: 4}}, NoLimit},
		"memory":              {Home{CopiesOnDisk: true}, ByMemory},
	} {
		got, why := c.home.Limit()
		if got != c.want || (why == "") != (got == NoLimit) {
			t.Errorf("%s: %q (%s), want %q", name, got, why, c.want)
		}
	}
}

func TestAdvice(t *testing.T) {
	full := linked(Events{In: 90}, Events{})
	busy := Home{CPUs: 2, Full: true, Use: Use{Agent: 0.8, Busy: 4, Scale: 1}}
	for name, c := range map[string]struct {
		home  Home
		p     Process
		says  string
		helps bool
	}{
		"quiet guest":      {full, Process{Away: true, Optional: true, CopyPart: 1}, "", false},
		"waits for copies": {full, Process{Away: true, Optional: true, Waits: 3, CopyPart: 1}, "roughly 4.0 times", true},
		"waits for both":   {full, Process{Away: true, Optional: true, Waits: 3, CopyPart: 0.5}, "roughly 1.6 times", true},
		"waits for calls":  {full, Process{Away: true, Optional: true, Waits: 3, CopyPart: 0.05}, "copies fill 90 %", false},
		"no choice":        {full, Process{Away: true, Waits: 3, CopyPart: 1}, "copies fill 90 %", false},
		"shared host":      {full, Process{Away: true, Optional: true, Waits: 3, CopyPart: 1, HostCPUs: 0.5, Flow: Flow{Work: 0.25}}, "roughly 2.0 times", true},
		"crowded host":     {full, Process{Away: true, Optional: true, Waits: 3, CopyPart: 1, HostCPUs: 0.25, Flow: Flow{Work: 0.25}}, "copies fill", false},
		"on a free link":   {Home{}, Process{Away: true, Optional: true, Waits: 1, CopyPart: 1}, "waits for its copies", true},
		"kept at home":     {Home{}, Process{Optional: true, Speedup: 3}, "leave and run roughly 3.0 times", true},
		"content at home":  {Home{}, Process{Optional: true}, "", false},
		"waits for a turn": {Home{MovesFill: true}, Process{Optional: true}, "moves fill", false},
		"large copy":       {Home{CopiesOnDisk: true}, Process{Away: true, Optional: true, Bytes: 1 << 30}, "1024 MiB less", true},
		"small copy":       {Home{CopiesOnDisk: true}, Process{Away: true, Optional: true, Bytes: 1 << 20}, "", false},
		"many copies":      {busy, Process{Away: true, Optional: true, Flow: Flow{Copies: Events{Copies: 0.2 / copyPrice}}}, "0.20 CPUs less", true},
		"many calls":       {busy, Process{Away: true, Optional: true, Waits: 1, Flow: Flow{Calls: Events{Calls: 1000}}}, "0.8 CPUs busy", false},
	} {
		text, helps := c.home.Advice(c.p)
		if helps != c.helps || !strings.Contains(text, c.says) || (text == "") != (c.says == "") {
			t.Errorf("%s: %q, helps: %t", name, text, helps)
		}
		if strings.Contains(text, "--protect off") != helps || strings.Contains(text, "lost") != helps {
			t.Errorf("%s: the flag and its risk must appear only if it helps: %q", name, text)
		}
	}
}

func TestOnlyLargeMovesFillTheLink(t *testing.T) {
	for size, want := range map[time.Duration]bool{time.Second: true, time.Millisecond: false} {
		var m Moves
		m.Begin(process(1), size, 0)
		m.Begin(process(2), size, 0)
		if m.FillLink() != want {
			t.Errorf("two moves of %v: want %t", size, want)
		}
	}
}

func TestGauge(t *testing.T) {
	var g Gauge
	for now := 2 * time.Second; now <= time.Minute; now += 2 * time.Second {
		g.Count(process(1), Flow{Copies: Events{In: 60}, Calls: Events{Out: 20}})
		g.Count(process(2), Flow{Copies: Events{In: 100}})
		g.Close(now)
	}
	if math.Abs(g.Total().Copies.In-80) > 1 {
		t.Errorf("want 80 bytes a second: %+v", g.Total())
	}
	g.Close(2 * time.Minute)
	part := g.Of(process(1)).CopyPart(100, 0)
	if g.Total().Copies.In > 1 || math.Abs(part-0.75) > 0.01 {
		t.Errorf("after a quiet minute: %+v, and the part of copies is %.2f", g.Total(), part)
	}
	g.Close(time.Hour)
	if len(g.guests) > 0 {
		t.Error("it keeps former guests")
	}
}
