//go:build linux && amd64

// Without the next line, the Go runtime would check the processors and CPU quota every second.
//go:debug updatemaxprocs=0

// Command mosixd is the agent of a mosix node. Its one invariant: it only reads its configuration
// and runs package node until a signal stops it.
package main

import (
	"os"

	"mosix/node/daemon"
)

func main() { os.Exit(daemon.Main(os.Args[1:])) }
