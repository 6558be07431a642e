//go:build linux && amd64

// Command mosixctl shows the nodes and processes of a mosix cluster, and moves processes. Its one
// invariant: it only calls cli.
package main

import (
	"os"

	"mosix/cmd/mosixctl/cli"
)

func main() { os.Exit(cli.Main(os.Args[1:])) }
