package daemon

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// answerTo returns what mosixd prints with these arguments, and then its error.
func answerTo(args ...string) string {
	var out strings.Builder
	c := Command()
	c.SetOut(&out)
	c.SetArgs(args)
	if err := c.Execute(); err != nil {
		fmt.Fprint(&out, "error: ", err)
	}
	return out.String()
}

func TestCheckOfUnusualFiles(t *testing.T) {
	const (
		prepare  = `chmod 700 .; mkdir conf.d; echo "rules = '$PWD/rules'" >main; `
		tooLarge = `: it is larger than 1 MiB`
		onlyMain = `^main: valid\n.*\nrules for commands: none\n$`
	)
	for name, c := range map[string]struct{ script, want string }{
		"huge":            {"truncate -s 10G main", "error: .*main" + tooLarge},
		"huge drop-in":    {"truncate -s 10G conf.d/a.toml", "error: .*a.toml" + tooLarge},
		"huge rules":      {"truncate -s 10G rules", "error: .*rules" + tooLarge},
		"endless":         {"ln -sf /dev/zero main", "error: .*main" + tooLarge},
		"endless drop-in": {"ln -s /dev/zero conf.d/a.toml", "error: .*a.toml" + tooLarge},
		"endless rules":   {"ln -s /dev/zero rules", "error: .*rules" + tooLarge},
		"at the limit":    {"printf %1048576s >rules", "rules: valid, 0 rules"},
		"many drop-ins":   {"for i in $(seq 9); do truncate -s 1M conf.d/$i.toml; done", "error: .*8.toml: .*more than 8 MiB"},
		"piped":           {"mv main text; mkfifo main; cp text main >/dev/null 2>&1 &", onlyMain},
		"pipe as drop-in": {"mkfifo conf.d/a.toml", "error: .*a.toml: it is a pipe"},
		"pipe as rules":   {"mkfifo rules", "error: .*rules: it is a pipe"},
		"masked drop-in":  {"ln -s /dev/null conf.d/a.toml", "a.toml: valid"},
		"deep key":        {"echo $(seq -s . 99) = 1 >>main", "error: .*line 2: more than 16"},
		"deep list":       {"printf 'a=%99s' | tr ' ' [ >rules", "error: .*line 1: more than 16"},
		"dots in a text":  {`echo "indices = '/$(seq -s . 20)' # $(seq -s . 20)" >>main`, onlyMain},
		"other endings":   {"cd conf.d; touch a.conf b.TOML c.toml.txt d", `(conf.d/\S+: warning: ignored, because its name does not end in .toml\n){4}`},
		"backups":         {"cd conf.d; touch .a.toml.swp a.toml~ a.toml.dpkg-old a.toml.rpmsave '#a.toml#' README", onlyMain},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if out, err := exec.Command("sh", "-ec", prepare+c.script).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if got := answerTo("--check", "--config", "main"); !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("got %q, want %s", got, c.want)
			}
		})
	}
}
