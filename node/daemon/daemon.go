// Package daemon is the command line of mosixd. Its one invariant: it starts no agent unless the
// configuration is valid.
package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"mosix/internal/boost"
	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/identity"
	"mosix/internal/kern"
	"mosix/internal/release"
	"mosix/node"
	"mosix/node/rules"
)

// Main is the main function of mosixd; it returns the exit code.
func Main(args []string) int {
	c := Command()
	c.SetArgs(args)
	err := c.Execute()
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, "mosixd:", err)
	if service, _ := c.Flags().GetBool("service"); service && errors.Is(err, identity.ErrNotAdmitted) {
		return exitNoCluster
	}
	return 1
}

// exitNoCluster is EX_CONFIG of sysexits.h. mosixd.service names it in RestartPreventExitStatus.
const exitNoCluster = 78

// Command returns the command mosixd. mosixctl writes the manual page from it.
func Command() *cobra.Command {
	path, level, policy, check := config.Path, "", "", false
	c := &cobra.Command{
		Use: "mosixd", Short: "The agent of a mosix node", Args: cobra.NoArgs, SilenceUsage: true, SilenceErrors: true,
		Version: release.This().Version(),
		Long: `mosixd moves long-running processes of this machine to less busy nodes, and runs processes of
other nodes here. It runs as root, in the foreground. On SIGTERM or SIGINT it sends the guests
home, brings this machine's own processes back, and exits. mosixctl agent reload makes it read
its configuration again.`,
		RunE: func(c *cobra.Command, _ []string) error {
			file, err := filepath.Abs(path)
			if err != nil {
				return err
			}
			source := node.Source{File: file, Level: &slog.LevelVar{}, Load: func() (config.Config, error) {
				conf, err := config.Load(path, c.Flags().Changed("config"))
				if err != nil {
					return conf, err
				}
				conf.LogLevel, conf.Policy = cmp.Or(strings.ToLower(level), conf.LogLevel), cmp.Or(policy, conf.Policy)
				return conf, conf.Check()
			}}
			conf, err := source.Load()
			if err != nil {
				return err
			}
			if check {
				return checkFiles(c.OutOrStdout(), path, conf)
			}
			if os.Geteuid() != 0 {
				return fmt.Errorf("mosixd must run as root, because it stops and moves processes of all users; use systemctl start mosixd, or sudo")
			}
			source.Level.Set(conf.Level())
			log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: source.Level}))
			slog.SetDefault(log) // for package tracer
			for _, text := range conf.Warnings() {
				log.Warn("the configuration has a doubtful value", "file", path, "why", text)
			}
			for _, ignored := range config.Ignored(path) {
				log.Warn("a file in conf.d is "+config.WhyIgnored, "file", ignored)
			}
			if err := kern.Prefer(-10); err != nil {
				log.Info("cannot raise the priority of mosixd: on a busy machine, processes are frozen longer when they move", "err", err)
			}
			if err := kern.CalmMonitor(); err != nil {
				log.Debug("cannot set a timer slack: mosixd uses more CPU time", "err", err)
			}
			if err := boost.Check(); err != nil {
				log.Info("cannot boost processes that are away: while this machine is busy, their system calls take longer", "err", err)
			}
			ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
			defer stop()
			told := context.AfterFunc(ctx, func() {
				log.Info("stopping: guests and this node's own processes go home; a second signal ends mosixd at once, and the next mosixd takes over the remaining processes")
				stop() // the second signal has its default action: it kills
			})
			defer told() // do not log "stopping" if node.Run fails
			go warnOfMissingFeatures(log)
			defer runtime.KeepAlive(make([]byte, ballast))
			return node.Run(ctx, conf, source, log)
		},
	}
	c.Flags().StringVarP(&path, "config", "c", path, "configuration file; the files conf.d/*.toml beside it override it")
	c.Flags().BoolVar(&check, "check", false, "check the configuration and the rules for commands, and exit")
	c.Flags().Bool("service", false, "exit with status 78 instead of 1 if this machine is not in a cluster, so that systemd does not try again")
	c.Flags().StringVar(&level, "log-level", "", "debug, info, warn or error; overrides log_level in the configuration file")
	c.Flags().StringVar(&policy, "policy", "", "balancing policy; overrides policy in the configuration file")
	return c
}

// ballast is added to the heap, and never touched. The live heap is so small that the garbage collector would
// otherwise run after every few copies. A larger GOGC would also multiply large heaps.
const ballast = 16 << 20

// checkFiles validates the rules file, and prints whether it and the configuration file exist. The
// caller has loaded conf from path.
func checkFiles(w io.Writer, path string, conf config.Config) error {
	missing := func(file string) bool {
		_, err := os.Stat(file)
		return errors.Is(err, fs.ErrNotExist)
	}
	if missing(path) {
		fmt.Fprintf(w, "%s: no such file; the defaults apply\n", path)
	} else {
		fmt.Fprintf(w, "%s: valid\n", path)
	}
	dropIns, err := config.DropIns(path)
	if err != nil {
		return err
	}
	for _, file := range dropIns {
		fmt.Fprintf(w, "%s: valid\n", file)
	}
	for _, text := range conf.Warnings() {
		fmt.Fprintf(w, "%s: warning: %s\n", path, text)
	}
	for _, file := range config.Ignored(path) {
		fmt.Fprintf(w, "%s: warning: %s\n", file, config.WhyIgnored)
	}
	n, warnings, err := rules.Check(conf.Rules)
	for _, text := range warnings {
		fmt.Fprintf(w, "%s: warning: %s\n", conf.Rules, text)
	}
	switch {
	case err != nil:
		return err
	case conf.Rules != "" && conf.Rules != config.RulesPath && missing(conf.Rules):
		fmt.Fprintf(w, "%s: warning: no such file\n", conf.Rules)
		fallthrough
	case conf.Rules == "" || missing(conf.Rules):
		fmt.Fprintln(w, "rules for commands: none")
	case n == 1:
		fmt.Fprintf(w, "%s: valid, 1 rule\n", conf.Rules)
	default:
		fmt.Fprintf(w, "%s: valid, %d rules\n", conf.Rules, n)
	}
	return nil
}

// warnOfMissingFeatures logs each required feature that the kernel or processor lacks. Without such
// a feature, every move fails.
func warnOfMissingFeatures(log *slog.Logger) {
	for _, f := range feature.All() {
		if !f.Required() {
			continue
		}
		if err := f.Err(); errors.Is(err, feature.ErrNotSupported) {
			log.Warn("no process can move to or from this node: its kernel or processor lacks a required feature; mosixctl check lists the required features",
				"feature", f.Name, "needed_for", f.Why, "err", err)
		}
	}
}
