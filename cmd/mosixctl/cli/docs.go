package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"time"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"mosix/docs"
	"mosix/node/daemon"
)

// buildDate returns the time of the commit that this program was built from, or today's date if
// that is unknown.
func buildDate() time.Time {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if at, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
				return at
			}
		}
	}
	return time.Now()
}

func (a *app) docsCommand() *cobra.Command {
	docs := &cobra.Command{Use: "docs", Short: "Write the manual, as manual pages or markdown", Args: cobra.NoArgs}
	write := func(kind, short string, gen func(root *cobra.Command, dir string) error) *cobra.Command {
		return &cobra.Command{Use: kind + " DIR", Short: short, Args: cobra.ExactArgs(1), RunE: func(c *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("write the manual: %w", err)
			}
			root := c.Root()
			root.DisableAutoGenTag = true // the same sources give the same pages
			if err := gen(root, args[0]); err != nil {
				return fmt.Errorf("write the manual: %w", err)
			}
			return nil
		}}
	}
	docs.AddCommand(
		write("man", "Write manual pages into DIR", func(root *cobra.Command, dir string) error {
			date := buildDate()
			if err := doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "mosix", Manual: "mosix", Date: &date}, dir); err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(dir, "mosixd.toml.5"), configPage(date), 0o644); err != nil {
				return err
			}
			agent := daemon.Command()
			agent.DisableAutoGenTag = true
			return doc.GenManTree(agent, &doc.GenManHeader{Section: "8", Source: "mosix", Manual: "mosix", Date: &date}, dir)
		}),
		write("markdown", "Write the manual as markdown into DIR", doc.GenMarkdownTree),
	)
	return docs
}

var markdownLink = regexp.MustCompile(`\[([^]]+)\]\([^)]+\)`)

// configPage returns the manual's page "Configuration", and its sections on rules and requirements, as
// a manual page. The tables are too wide for a terminal, so each row becomes a paragraph.
func configPage(date time.Time) []byte {
	const rules = "## Rules for commands\n" // this section and the later ones describe files
	_, keys, _ := strings.Cut(docs.Configuration, "\n")
	_, files, _ := strings.Cut(docs.Usage, "\n#"+rules)
	text := keys + "\n" + rules + files
	page := fmt.Appendf(nil, "%% MOSIXD.TOML 5 %q mosix mosix\n# NAME\nmosixd.toml - configuration of the mosix agent\n\n# DESCRIPTION\n", date.Format("Jan 2006"))
	var titles []string
	for line := range strings.Lines(markdownLink.ReplaceAllString(text, "$1")) {
		switch cells := strings.Split(strings.Trim(line, "| \n"), " | "); {
		case line[0] != '|':
			titles, page = nil, append(page, line...)
		case titles == nil:
			titles = cells
		case len(cells) == len(titles):
			page = fmt.Appendf(page, "%s\n\n", strings.ReplaceAll(cells[0], `\|`, "|"))
			for i := 1; i < len(cells); i++ {
				page = fmt.Appendf(page, "> %s: %s  \n", titles[i], cells[i])
			}
			page = append(page, '\n')
		}
	}
	return md2man.Render(append(page, "\n# SEE ALSO\n**mosixd(8)**, **mosixctl(1)**\n"...))
}
