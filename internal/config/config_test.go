package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/BurntSushi/toml"
	"pgregory.net/rapid"
)

func write(t *testing.T, text string) string {
	t.Helper()
	p := filepath.Join(t.TempDir(), "mosixd.toml")
	if err := os.WriteFile(p, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestDefaultIsValid(t *testing.T) {
	c := Default()
	c.Name = "n1" // the host name of the test machine may be invalid
	if err := c.Check(); err != nil {
		t.Error(err)
	}
}

func TestMissingFile(t *testing.T) {
	p := filepath.Join(t.TempDir(), "none.toml")
	c, err := Load(p, false)
	if err != nil || !reflect.DeepEqual(c, Default()) {
		t.Errorf("a missing default file: %+v, %v", c, err)
	}
	if _, err := Load(p, true); err == nil || !strings.Contains(err.Error(), p) {
		t.Errorf("a missing file that the user named: %v", err)
	}
}

func TestEveryKeyIsRead(t *testing.T) {
	got, err := Load(write(t, `
name = "n1"
state_dir = "/state"
run_dir = "/run/n1"
bind = "10.0.0.1"
port = 7000
seeds = ["n2", "n3:7946"]
mdns = false
metrics = ""
page = "[::1]:80"
trust = "all"
shared = ["/data"]
guest_nice = 5
policy = "none"
period = "250ms"
cpus = 1.5
memory = "512MiB"
cgroup = ["/sys/fs/cgroup/mosix"]
tags = ["lab", "fast"]
indices = "/usr/local/bin/indices"
index_every = "5s"
rules = "/rules.toml"
owner = "none"
owner_idle = "90s"
guest_hours = ["Mon-Fri 19:00-07:00", "Sat,Sun"]
cache = false
leave_parents = true
clock_skew = "-3s"
clock_drift = 200
lease = "1h"
move_lease = "5s"
max_freeze = "2s"
protect = "strict"
keep_awake = true
same_processor = true
move_container_root = true
user_rules = false
move = "offered"
copy_every = "50ms"
log_level = "debug"
faults_file = "/run/faults"
[guests]
most = 8
memory = "4GiB"
cpus = 2.5
[guests.home]
most = 4
[guests.user]
cpus = 1
`), true)
	want := Config{Name: "n1", StateDir: "/state", RunDir: "/run/n1", Bind: "10.0.0.1", Port: 7000, Seeds: []string{"n2", "n3:7946"},
		Page: "[::1]:80", Trust: TrustAll, GuestNice: 5, Shared: []string{"/data"}, Policy: "none", Period: Duration(250 * time.Millisecond), CPUs: 1.5, Memory: 512 << 20, Cgroup: []string{"/sys/fs/cgroup/mosix"},
		Tags: []string{"lab", "fast"}, Indices: "/usr/local/bin/indices", IndexEvery: Duration(5 * time.Second), Rules: "/rules.toml",
		Guests: Guests{Limits: Limits{8, 4 << 30, 2.5}, Home: Limits{Most: 4}, User: Limits{CPUs: 1}},
		Owner:  "none", OwnerIdle: Duration(90 * time.Second), ClockSkew: Duration(-3 * time.Second), ClockDrift: 200, Lease: Duration(time.Hour), MoveLease: Duration(5 * time.Second), MaxFreeze: Duration(2 * time.Second), LogLevel: "debug", FaultsFile: "/run/faults", LeaveParents: true,
		KeepAwake: true, SameProcessor: true, MoveContainerRoot: true, Move: MoveOffered, Protect: ProtectStrict, CopyEvery: Duration(50 * time.Millisecond)}
	if err := want.GuestHours.UnmarshalTOML("Mon-Fri 19:00-07:00; Sat,Sun"); err != nil {
		t.Fatal(err)
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	// Fails when somebody adds a key: it must be added to this test too.
	if v := reflect.ValueOf(want); v.NumField() != 42 {
		t.Errorf("the configuration has %d keys, the test reads 42", v.NumField())
	}
	mixed, err := Load(write(t, "mixed_processors = true"), true) // it excludes same_processor
	if err != nil || !mixed.MixedProcessors {
		t.Errorf("mixed_processors is read as %t, %v", mixed.MixedProcessors, err)
	}
	if got.ControlSocket() != "/run/n1/control.sock" {
		t.Errorf("the control socket is %s", got.ControlSocket())
	}
}

// TestRefused: the message names the key and the value.
func TestRefused(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{`nmae = "n1"`, `line 2: key "nmae"`},
		{"\nport = 1\n[guests]\n# mots = 2\nmots = 3", `line 6: key "guests.mots"`},
		{"guests = { most = 1, user = { mots = 3 } }", `line 2: key "guests.user.mots"`},
		{"seeds = [10.0.0.5]", `line 2: seeds: 10.0.0.5 is not a number, and a text needs quotes`},
		{"policy = “none”", "line 2: policy: want straight quotes"},
		{"policy =\u00a0\"none\"", "line 2: policy: want a space or a value, and this is a no-break space"},
		{"[balancer]\npolicy = \"mosix\"", `"balancer`},
		{`name = "\t"`, `name = "\t"`},
		{`page = ":7953"`, `want a loopback address`},
		{"same_processor = true\nmixed_processors = true", `at most one`},
		{`guest_nice = -1`, `want 0 to 19`},
		{`shared = ["data"]`, `want absolute paths`},
		{`trust = "n1"`, `trust = "n1"`},
		{`name = "a b"`, `name = "a b"`},
		{`name = "1@n"`, `name = "1@n"`},
		{`name = "a/b"`, `name = "a/b"`},
		{`name = "` + strings.Repeat("n", 65) + `"`, "1 to 64 characters"},
		{`port = 0`, `port = 0`},
		{`port = 65534`, `port = 65534`},
		{`port = -1`, `port = -1`},
		{`port = "ssh"`, "line 2: port: want a whole number, without quotes, and this is a text"},
		{`mdns = 1`, "line 2: mdns: want true or false"},
		{`seeds = "n2"`, `line 2: seeds: want a list: ["…", "…"]`},
		{`guests = 4`, "line 2: guests: want a table"},
		{`mdns = True`, `line 2: mdns: want a number, true, false, or a text in quotes`},
		{`port = 99999999999999999999`, "too large"},
		{"tags = ['J\xfcrgen']", "save the file as UTF-8"},
		{`memory = 8`, "write 8GiB"},
		{"[guests.home]\nmemory = 8", "write 8GiB"},
		{`bind = "eth0"`, `bind = "eth0"`},
		{`metrics = "9464"`, `metrics = "9464"`},
		{`period = "10ms"`, `period = 10ms`},
		{`period = "-1s"`, `period = -1s`},
		{`period = "soon"`, `line 2: period: "soon" is not a time`},
		{`guest_hours = ["Sat", "7pm"]`, `line 2: guest_hours: "7pm": "7pm" is a single time`},
		{`guest_hours = 19:00-07:00`, `line 2: guest_hours: a text needs quotes: "19:00-07:00"`},
		{`guest_hours = [19, 7]`, `line 2: guest_hours: want a text in quotes`},
		{`max_freeze = "1ms"`, `max_freeze = 1ms`},
		{`protect = "yes"`, `protect = "yes": want on, strict or off`},
		{`copy_every = "-1s"`, `copy_every = -1s`},
		{`move_lease = "500ms"`, `move_lease = 500ms`},
		{"lease = \"5s\"\nmove_lease = \"6s\"", `lease = 5s`},
		{`cpus = -1.0`, `cpus = -1`},
		{`cpus = nan`, `cpus = NaN`},
		{`memory = "much"`, `much`},
		{`memory = "-1"`, `-1`},
		{`log_level = "loud"`, `log_level = "loud"`},
		{`name = n1`, `mosixd.toml`},
	} {
		_, err := Load(write(t, "name = \"n1\"\n"+c.text), true)
		if strings.HasPrefix(c.text, "name") {
			_, err = Load(write(t, c.text), true)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want it to say %s", c.text, err, c.want)
		}
	}
	for _, text := range []string{"port = 65533", "period = \"50ms\"", "lease = \"1s\"\nmove_lease = \"1s\"", "policy = \"none\"",
		"name = \"" + strings.Repeat("n", 64) + "\"", "log_level = \"error\"", "cpus = 0.25"} {
		if !strings.HasPrefix(text, "name") {
			text = "name = \"n1\"\n" + text
		}
		if _, err := Load(write(t, text), true); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestParseBytes(t *testing.T) {
	for _, c := range []struct {
		text string
		n    uint64
		ok   bool
	}{
		{"0", 0, true}, {"4096", 4096, true}, {"4096B", 4096, true},
		{"64KiB", 64 << 10, true}, {"64KB", 64 << 10, true}, {"64K", 64 << 10, true}, {"64Ki", 64 << 10, true},
		{"512MiB", 512 << 20, true}, {"2GiB", 2 << 30, true}, {"3TiB", 3 << 40, true}, {"5 MiB", 5 << 20, true},
		{"18446744073709551615", 1<<64 - 1, true},
		{"16777215TiB", 16777215 << 40, true},
		{"16777216TiB", 0, false}, {"18446744073709551615K", 0, false}, {"18446744073709551616", 0, false},
		{"", 0, false}, {"MiB", 0, false}, {"-1", 0, false}, {"+1", 0, false}, {"1.5GiB", 3 << 29, true}, {"0x10", 0, false},
		{"1PiB", 0, false}, {"1 000", 0, false}, {"1mib", 1 << 20, true}, {"1MiBB", 0, false}, {"1KM", 0, false}, {"1iB", 0, false},
		{"1i", 0, false}, {"1KiB1", 0, false},
		{" 2\u00a0gb ", 2 << 30, true}, {"0.125G", 1 << 27, true}, {"1,5GiB", 0, false}, {"1.024MiB", 0, false}, {"1.5", 0, false},
	} {
		n, err := ParseBytes(c.text)
		if (err == nil) != c.ok || n != c.n {
			t.Errorf("%q: %d, %v, want %d, fine: %v", c.text, n, err, c.n, c.ok)
		}
		if err != nil && !strings.Contains(err.Error(), "is not a size") {
			t.Errorf("%q: %v does not say that it is not a size", c.text, err)
		}
	}
}

// TestValuesReadBack: Load reads the TOML that the types of this package write.
func TestValuesReadBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		in := struct {
			D Duration
			B Bytes
		}{Duration(rapid.Int64().Draw(t, "d")), Bytes(rapid.Uint64().Draw(t, "b"))}
		b, err := toml.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		out := in
		out.D, out.B = 0, 0
		if err := toml.Unmarshal(b, &out); err != nil || out != in {
			t.Fatalf("%s reads back as %+v, %v, want %+v", b, out, err, in)
		}
	})
}

// TestPackagedFile: the file of a new installation is valid, and names the port that nodes of other installations try.
func TestPackagedFile(t *testing.T) {
	want := Default()
	want.Port = NewPort
	for _, file := range []string{"etc.toml", "mosixd.toml"} {
		if c, err := Load("../../packaging/"+file, true); err != nil || !reflect.DeepEqual(c, want) {
			t.Errorf("%s: %+v, %v", file, c, err)
		}
	}
}

// TestForgiven: common mistakes whose meaning is clear are accepted.
func TestForgiven(t *testing.T) {
	host, _ := os.Hostname()
	for text, want := range map[string]func(*Config){
		"name = \"\"\nstate_dir = \"\"":                    func(*Config) {},
		"bind = \" 10.0.0.1\"\nseeds = [\"n2\t\"]":         func(c *Config) { c.Bind, c.Seeds = "10.0.0.1", []string{"n2"} },
		"memory = 8589934592":                              func(c *Config) { c.Memory = 8 << 30 },
		"memory = \"8GB\"":                                 func(c *Config) { c.Memory = 8 << 30 },
		"\xef\xbb\xbfport = 7000\r\n":                      func(c *Config) { c.Port = 7000 },
		"\xff\xfep\x00o\x00r\x00t\x00=\x007\x007\x007\x00": func(c *Config) { c.Port = 777 },
	} {
		got, err := Load(write(t, text), true)
		c := Default()
		c.Name = host
		want(&c)
		if err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

// FuzzParseBytes checks that an accepted size has the same value in upper case, and as a plain number.
func FuzzParseBytes(f *testing.F) {
	for _, s := range []string{"4096", "1.5GiB", "512 mib", "1,5G", "1.024MiB", "16777216TiB"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n, err := ParseBytes(s)
		if err != nil {
			return
		}
		plain, _ := Bytes(n).MarshalText()
		for _, same := range []string{strings.ToUpper(s), string(plain)} {
			if m, err := ParseBytes(same); m != n || err != nil {
				t.Errorf("%q is %d, but %q is %d, %v", s, n, same, m, err)
			}
		}
	})
}
