package cluster

import (
	"fmt"
	"regexp"
	"time"
)

// restartScript gets the seconds until the checkpoint, those from there to a crash, and a command.
const restartScript = `d=$(mktemp -d -p ~ .restart-XXXXXX); cat >$d/in
after=$1 crash=$2; shift 2
setsid env --default-signal "$@" <$d/in >>$d/out 2>>$d/err & job=$!
{
	sleep $after
	mosixctl checkpoint $([ $crash = 0 ] && echo --stop) $CHECKPOINT_FLAGS $job $d/saved >$d/said 2>&1; saved=$?
	tree() { kill -STOP $1; echo $1; for c in $(pgrep -P $1); do tree $c; done; }
	[ $saved != 0 -o $crash = 0 ] || { sleep $crash; kill -9 $(tree $job); }
	wait $job; status=$?
	case $saved,$status in
	0,137) sleep 0.1; mosixctl restart $RESTART_FLAGS $d/saved >$d/said 2>&1; status=$?; [ $status = 125 ] && how=stranded || how=continued ;;
	3,*) how=refused ;;
	0,*) how=missed ;;
	*) grep -Eq 'has ended|no such process' $d/said && how=missed || how=failed ;;
	esac
} 2>/dev/null
cat $d/out; cat $d/err >&2; echo "restart: $how:" $(cat $d/said) >&2; rm -r $d; exit $status`

// WithRestart returns a launcher that saves its command after some time, and restarts it. It uses --stop, or kills
// the command a time crash later. The command's streams are files. CHECKPOINT_FLAGS and RESTART_FLAGS may have further flags.
func WithRestart(after, crash time.Duration) []string {
	return []string{"bash", "-c", restartScript, "-", fmt.Sprint(after.Seconds()), fmt.Sprint(crash.Seconds())}
}

// Restart is what has become of a command of WithRestart.
type Restart struct {
	// How is continued, refused (by checkpoint), stranded (refused by restart), missed (the command has ended
	// first) or failed (another error of checkpoint).
	How  string
	Said string // by mosixctl
}

var restartLine = regexp.MustCompile(`restart: (\w+): ?(.*)\n$`)

// CutRestart removes the report of WithRestart from its standard error.
func CutRestart(stderr string) (rest string, r Restart) {
	if m := restartLine.FindStringSubmatch(stderr); m != nil {
		return stderr[:len(stderr)-len(m[0])], Restart{m[1], m[2]}
	}
	return stderr, r
}
