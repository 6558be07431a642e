// Command office measures how many cores of an office one home keeps at work. Agents, balancer, guests, copies
// and links are real. The cores are emulated: a worker naps in place of computing, and an agent with the
// build tag standin counts that as CPU time. It prints the course of each run, and then a Markdown table.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"mosix/test/cluster"
)

func main() {
	runs, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		usage()
		return
	}
	if err == nil {
		err = measureAll(runs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "office:", err)
		os.Exit(2)
	}
}

func usage() {
	fmt.Println("usage: office [flags] [ROW...]\nrows:")
	for _, r := range rows {
		fmt.Printf("  %-10s %s\n", r.name, r.flags)
	}
	fmt.Println("flags:")
	f := new(settings).flags()
	f.SetOutput(os.Stdout)
	f.PrintDefaults()
}

// measureAll makes the runs in turn. One that fails does not stop the others.
func measureAll(runs []settings) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	defer cluster.RemovePrograms()
	table := tableHead
	for _, s := range runs {
		if ctx.Err() != nil {
			break
		}
		fmt.Printf("--- %s: %d workers of %g MiB, %d emulated cores, link %s\n", s.name, s.homes*s.workers, s.mib, s.allCores(), s.link)
		line, failed := run(ctx, s)
		table += line
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("row %s: %w", s.name, failed))
		}
	}
	fmt.Print("\n", table)
	return err
}
