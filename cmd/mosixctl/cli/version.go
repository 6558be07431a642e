package cli

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/release"
)

// versionInfo is the output of version --json.
type versionInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built from a tree with changes that were not committed
	Go       string `json:"go"`
}

func version() versionInfo {
	b := release.This()
	return versionInfo{Version: b.Version(), Revision: b.Revision, Modified: b.Modified, Go: runtime.Version()}
}

func (a *app) versionCommand() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:   "version",
		Short: "Show the version",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return console.Show(a.App, version(), nil, func(v versionInfo) error {
				_, err := fmt.Fprintf(a.Out, "mosixctl %s %s %s\n", v.Version, v.Revision, v.Go)
				return err
			})
		},
	})
}
