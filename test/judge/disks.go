package judge

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"mosix/internal/samefile"
	"mosix/lab"
	"mosix/test/cluster"
)

// top is a tmpfs in n1. It has a directory for each disk, and the images of the disks.
const top = "/tmp/judge"

// disk is a file system on which scripts run. Its shell lines run as root in the disk's directory.
type disk struct {
	name  string
	needs []string // programs
	mount string   // mounts it on mnt
	reset string   // makes w and race in the directory $place as they are at the start of a script

	// beforeMaps runs ahead of a script that maps files. A mapping of a lower file of overlayfs misses later
	// writes, and one of an upper file sees them. A program cannot tell which it has, so both results are right.
	beforeMaps string

	launcher []string // starts the player in a sandbox; nil: there is none

	small       bool // scripts can fill it
	roomVaries  bool // the call at which it is full differs between two unmoved runs
	blocksVary  bool // st_blocks depends on writeback
	extents     bool // its files are on ext4
	coarseTimes bool // a change after a stat may keep the old time; prepare finds further such disks

	// A host trusts only the times of files that are older than samefile.Settled. So a large disk
	// has many places, which are reset after a run and used in turn.
	places int
	ready  []time.Time // when each place was reset
	next   int
}

// populate defines a shell function that creates the first files in a directory.
const populate = `populate() (
	mkdir -p $1; cd $1; rm -rf w race; mkdir w w/d race
	seq 1500 >w/a; echo small >w/b; seq 20000 >w/d/e; ln -s a w/l
	chown -hR ` + lab.DefaultUser + `: w race; touch -h -d @1200000000 w w/* w/d/e
)
`

func ext4(size, dir string) string {
	return fmt.Sprintf("truncate -s %s image; mkfs.ext4 -q -m 0 -b 4096 -I 256 image; mount -o loop image %s", size, dir)
}

func allDisks() []*disk {
	const reset = "populate $place"
	const overlay = "mkdir base/upper base/work; mount -t overlay -o lowerdir=base/lower,upperdir=base/upper,workdir=base/work overlay mnt"
	return []*disk{
		{name: "ext4", needs: []string{"mkfs.ext4"}, extents: true, mount: ext4("160M", "mnt"), reset: reset, places: 16},
		{name: "tmpfs", mount: "mount -t tmpfs -o size=160m tmpfs mnt", reset: reset, places: 16},
		{name: "overlay", extents: true, needs: []string{"mkfs.ext4"},
			mount:      "mkdir base; " + ext4("160M", "base") + "; mkdir base/lower; populate base/lower/0; " + overlay,
			reset:      "umount -l mnt; rm -rf base/upper base/work; " + overlay,
			beforeMaps: "populate mnt/0"},
		// Without hard_remove, libfuse keeps removed files under other names for an unknown time.
		{name: "fuse", needs: []string{"bindfs"}, reset: reset, coarseTimes: true,
			mount: "mkdir base; bindfs -o hard_remove,attr_timeout=0,entry_timeout=0,negative_timeout=0 base mnt </dev/null >/dev/null 2>&1"},
		{name: "full-tmpfs", mount: "mount -t tmpfs -o size=512k tmpfs mnt", reset: reset, small: true},
		{name: "full-ext4", needs: []string{"mkfs.ext4"}, mount: ext4("1M", "mnt"), reset: reset, small: true, roomVaries: true, blocksVary: true},
		{name: "quota", needs: []string{"mkfs.btrfs", "btrfs"}, small: true, roomVaries: true, blocksVary: true,
			mount: "truncate -s 128M image; mkfs.btrfs -q image; mount -o loop image mnt; btrfs quota enable mnt; btrfs quota rescan -w mnt",
			reset: "btrfs qgroup limit none mnt; populate $place; sync -f mnt; btrfs qgroup limit 1M mnt"},
	}
}

func (d *disk) dir() string { return top + "/" + d.name }

func (d *disk) shell(c *cluster.Cluster, line string) error {
	const path = "PATH=$PATH:/usr/sbin:/sbin\n"
	out, err := c.Command(home, cluster.Root, "sh", "-ec", path+populate+"mkdir -p "+d.dir()+"/mnt; cd "+d.dir()+"\n"+line).CombinedOutput()
	if err != nil {
		return fmt.Errorf("disk %s: %s: %w: %s", d.name, line, err, out)
	}
	return nil
}

// prepare mounts the disk. An error says what this machine lacks.
func (d *disk) prepare(c *cluster.Cluster) error {
	for _, program := range d.needs {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("disk %s: %w", d.name, err)
		}
	}
	if err := d.shell(c, d.mount); err != nil {
		return err
	}
	d.ready = make([]time.Time, max(1, d.places))
	for place := range d.ready {
		if err := d.resetPlace(c, place); err != nil {
			return err
		}
	}
	return d.use(c, false, func(as lab.As) error {
		out, err := c.Command(home, as, player, "probe").CombinedOutput()
		if err != nil {
			return fmt.Errorf("disk %s: probe its times: %w: %s", d.name, err, out)
		}
		d.coarseTimes = d.coarseTimes || strings.TrimSpace(string(out)) != "fine"
		return nil
	})
}

func (d *disk) resetPlace(c *cluster.Cluster, place int) error {
	err := d.shell(c, fmt.Sprintf("place=mnt/%d\n%s", place, d.reset))
	d.ready[place] = time.Now()
	return err
}

// use calls run with a user in a fresh directory. If aged is true, its files are old if possible.
func (d *disk) use(c *cluster.Cluster, aged bool, run func(lab.As) error) error {
	place := d.next
	d.next = (place + 1) % len(d.ready)
	if aged && d.places > 0 {
		time.Sleep(samefile.Settled - time.Since(d.ready[place]))
	}
	return errors.Join(run(lab.As{User: lab.DefaultUser, Dir: fmt.Sprintf("%s/mnt/%d/w", d.dir(), place)}), d.resetPlace(c, place))
}
