// Command chaos runs 50 programs that check their own output on five nodes, while faults strike at
// random. Its one invariant: each fault stays inside the lab's namespaces and cgroups.
//
// It exits with 1 after a wrong output, a lost process or a leak, and with 2 if it cannot run.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"

	"mosix/test/cluster"
)

func main() {
	o := options{log: func(format string, args ...any) {
		fmt.Printf(time.Now().UTC().Format("15:04:05.000 ")+format+"\n", args...)
	}}
	flag.DurationVar(&o.duration, "duration", 30*time.Minute, "how long faults strike")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().Unix()), "seed of the programs and the faults")
	flag.StringVar(&o.logs, "logs", "", "directory in which to keep the logs of the agents")
	flag.Func("faults", "only the kinds of faults that match this regular expression", func(s string) (err error) {
		o.only, err = regexp.Compile(s)
		return err
	})
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	r, err := run(ctx, o)
	stop()
	cluster.RemovePrograms()
	fmt.Print("\n", r)
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(2)
	}
	if !r.clean() {
		os.Exit(1)
	}
}
