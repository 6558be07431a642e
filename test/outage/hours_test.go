package outage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// says runs a shell line, and checks its exit status and parts of its output.
func says(t *testing.T, c *cluster.Cluster, node id.Node, as lab.As, line string, status int, parts ...string) {
	t.Helper()
	out, err := c.Shell(node, as, line+` 2>&1; echo "status $?."`)
	for _, part := range append(parts, fmt.Sprintf("status %d.", status)) {
		if err != nil || !strings.Contains(out, part) {
			t.Fatalf("%s on %s: %s: want %q in:\n%s\n%v", as.User, node, line, part, out, err)
		}
	}
}

// shows waits until the output of a shell line contains part.
func shows(t *testing.T, c *cluster.Cluster, node id.Node, line, part string) {
	t.Helper()
	until(t, c, time.Minute, line+" shows "+part, func() bool { return strings.Contains(asRoot(t, c, node, line), part) })
}

// setZone gives a node a time zone LAB in which it is now the given hour, and returns the zone.
func setZone(t *testing.T, c *cluster.Cluster, node id.Node, hour int) *time.Location {
	t.Helper()
	offset := (hour - time.Now().UTC().Hour()) * 3600
	file := append([]byte("TZif"), make([]byte, 32)...) // see tzfile(5): one type, and four bytes of names
	for _, v := range []int{1, 4, offset} {
		file = binary.BigEndian.AppendUint32(file, uint32(v))
	}
	var escaped string
	for _, b := range append(file, "\x00\x00LAB\x00"...) {
		escaped += fmt.Sprintf(`\%03o`, b)
	}
	asRoot(t, c, node, "printf '"+escaped+"' > /etc/zone && mv /etc/zone /etc/localtime") // mv replaces the link to the machine's file
	return time.FixedZone("LAB", offset)
}

// TestGuestHours: n2 is a host and a home. A new time zone makes its night into day, and back.
func TestGuestHours(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "hours", Nodes: 2, Protect: "on", Configure: func(node id.Node, c *config.Config) {
		if err := c.GuestHours.UnmarshalTOML(map[id.Node]string{"n2": "7pm–7am"}[node]); err != nil {
			t.Error(err)
		}
	}})
	guest, own := spin(t, c, ""), sleeper(t, c, "n2")
	night := func() {
		t.Helper()
		setZone(t, c, "n2", 23)
		until(t, c, time.Minute, "n2 is open", func() bool { return !strings.Contains(asRoot(t, c, "n2", "mosixctl status"), api.OffHours) })
		send(t, c, "n1", guest, "n2")
	}
	night()
	zone := setZone(t, c, "n2", 12)
	y, m, d := time.Now().In(zone).Date()
	opens := time.Date(y, m, d, 19, 0, 0, 0, zone)
	awaitHome(t, c, guest)
	if moves := events(t, c, api.EventMove); !strings.Contains(moves, "(hours)") {
		t.Errorf("the move lacks its cause:\n%s", moves)
	}

	why := "it is outside its guest_hours (7pm–7am) until " + opens.Format("Mon 2 Jan") + " 19:00 LAB"
	says(t, c, "n1", cluster.User1, fmt.Sprint("mosixctl migrate ", guest, " n2"), 3, why)
	says(t, c, "n2", cluster.User1, "mosixctl events", 0, why)
	says(t, c, "n2", cluster.User1, "mosixctl owner", 0, why)
	shows(t, c, "n1", "mosixctl status", "alive,off-hours")
	line := "n2 takes no guests before " + opens.UTC().Format("Mon 2 Jan 15:04") + " UTC: it is outside its guest_hours."
	says(t, c, "n1", cluster.User1, "TZ=UTC mosixctl status", 0, line)
	says(t, c, "n1", cluster.User1, fmt.Sprint("TZ=UTC mosixctl why-not ", guest), 0, line)

	send(t, c, "n2", own, "n1")
	send(t, c, "n2", own, "home")
	night()
}

// TestPause: user1 sits at n2, and user2 came by ssh.
func TestPause(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "pause", Nodes: 2, Protect: "on"})
	user1, user2 := cluster.User1, lab.As{User: "user2"}
	uid := func(as lab.As) uint32 {
		n, err := strconv.ParseUint(asRoot(t, c, "n2", "id -u "+as.User), 10, 32)
		if err != nil {
			t.Fatal(err)
		}
		return uint32(n)
	}
	guest := spin(t, c, "n2")
	const block, unblock = "mosixctl block --for 3h", "mosixctl unblock"
	says(t, c, "n2", user1, block, 1, "logind cannot say")
	login := nodeLogind(t, c, "n2", time.Minute)
	desktop := login.logIn("user1", uid(user1), "seat0")
	login.logIn("user2", uid(user2), "")
	says(t, c, "n2", user2, block, 1, "ssh does not count")
	says(t, c, "n1", user1, block+" --node n2", 1, "at n2 itself")
	desktop.SetMust(login1+".Session", "Active", false) // the screen shows another session
	says(t, c, "n2", user1, block, 1, "no active session")
	desktop.SetMust(login1+".Session", "Active", true)
	says(t, c, "n2", user1, "mosixctl block --for 25h", 2, "1s to 24h")
	says(t, c, "n2", user1, "mosixctl block", 1, "only root", "block --for")
	says(t, c, "n2", user1, unblock, 1, "only root")
	if at := place(c, "n1", guest); at != "n2" {
		t.Fatalf("after refused commands the guest is on %q", at)
	}

	began := time.Now()
	says(t, c, "n2", user1, block, 0, "n2 takes no guests: it is paused by user1")
	ended := time.Now()
	awaitHome(t, c, guest)
	shows(t, c, "n1", "mosixctl status", "alive,paused")
	_, err1 := c.AgentKill("n2")
	_, err2 := c.AgentStart("n2")
	if err := errors.Join(err1, err2, c.WaitReady(time.Minute, nil)); err != nil {
		t.Fatal(err)
	}
	var st api.OwnerState
	if err := c.Mosixctl("n2", user2, &st, "owner"); err != nil || st.OpensUnixMS < began.Add(3*time.Hour).UnixMilli() || st.OpensUnixMS > ended.Add(3*time.Hour).UnixMilli() {
		t.Fatalf("after a restart: %+v, %v", st, err)
	}
	shows(t, c, "n2", "mosixctl events", "paused by user1")
	says(t, c, "n1", user1, fmt.Sprint("mosixctl migrate ", guest, " n2"), 3, "paused by user1", " until ")
	says(t, c, "n2", user2, unblock, 1, "ssh does not count")
	says(t, c, "n2", user1, unblock, 0)
	send(t, c, "n1", guest, "n2")

	for _, roots := range []string{"mosixctl block", "mosixctl block --for 1h"} {
		asRoot(t, c, "n2", roots)
		says(t, c, "n2", user1, block, 0)
		awaitHome(t, c, guest)
		says(t, c, "n2", user1, unblock, 1, "root has blocked")
		says(t, c, "n2", user1, "mosixctl block --for 1s", 0)
		if roots != "mosixctl block" {
			says(t, c, "n2", user1, "mosixctl owner", 0, "paused by root")
		}
		asRoot(t, c, "n2", unblock)
	}

	says(t, c, "n2", user1, "mosixctl block --for 2s", 0)
	shows(t, c, "n2", "mosixctl events | grep ' owner ' | tail -n 1", "the pause for guests is over")
	send(t, c, "n1", guest, "n2")
}
