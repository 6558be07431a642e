package workloads

import (
	"testing"

	"mosix/internal/id"
	"mosix/internal/samefile"
	"mosix/test/cluster"
)

// TestLibraries: a guest maps a library after its move. It sees home's content, and only the pieces
// cross the link that the host has neither in a public file nor in its cache.
func TestLibraries(t *testing.T) {
	cluster.Parallel(t)
	const all = 16 // pieces of a library; the last one is short
	// ForwardedBytes would count the copies of a protected guest too.
	c := startCaching(t, unprotected, "viewer")
	root := func(t *testing.T, node id.Node, line string) {
		t.Helper()
		if said, err := c.Shell(node, cluster.Root, line); err != nil {
			t.Fatalf("%s: %v, %s", line, err, said)
		}
	}
	for _, node := range []id.Node{"n1", "n2"} {
		root(t, node, `mount -t tmpfs -o mode=755 libraries /opt && cd /opt &&
			for f in equal differs private absent; do seq 200000 | head -c 1048000 > $f.so; chmod 644 $f.so; done`)
	}
	edit := func(name, offset string) string { // changes one byte, and neither size nor mtime
		return "cd /opt && touch -r " + name + " was && printf x | dd of=" + name + " bs=1 conv=notrunc seek=" + offset + " && touch -r was " + name
	}
	for _, x := range []struct {
		name, file           string
		home, host, hostThen string // commands before the mmap, and after it
		pieces               uint64
	}{
		{name: "equal", file: "equal.so"},
		{name: "host's file changes later", file: "equal.so", hostThen: edit("equal.so", "5")},
		{name: "host's file has changed", file: "equal.so", pieces: 1},
		{name: "last byte differs", file: "differs.so", host: edit("differs.so", "1047999"), pieces: 1},
		{name: "private", file: "private.so", host: "chmod 640 /opt/private.so", pieces: all},
		{name: "absent", file: "absent.so", host: "rm /opt/absent.so", pieces: all},
		{name: "cached", file: "absent.so"},
		{name: "home's file has changed", file: "absent.so", home: edit("absent.so", "70000"), pieces: 1},
	} {
		t.Run(x.name, func(t *testing.T) {
			root(t, "n1", x.home)
			root(t, "n2", x.host)
			unmoved, guest := startAsked(t, c, "viewer"), startAsked(t, c, "viewer")
			moveToN2(t, c, guest.pid)
			unmoved.must(t, c, "library /opt/"+x.file)
			guest.must(t, c, "library /opt/"+x.file)
			root(t, "n2", x.hostThen)
			want, _ := unmoved.ask("sum")
			if got, err := guest.ask("sum"); err != nil || got != want {
				t.Errorf("the guest's mapping has the sum %q, want %q; %v", got, want, err)
			}
			if n := guestOnN2(t, c, guest.pid).ForwardedBytes; (n+samefile.Piece/2)/samefile.Piece != x.pieces {
				t.Errorf("%d bytes have crossed the link, want %d pieces", n, x.pieces)
			}
		})
	}
}
