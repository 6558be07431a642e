package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// lackedFlags has the usual flags of GNU parallel that the queue lacks, and what to do instead.
// docs/queue.md has the same list.
var lackedFlags = []struct{ flags, advice string }{
	{"--link --xapply", "join the lists with paste, and use --colsep"},
	{"--header", "remove the first line, and use {1} and {2}"},
	{"--results --files", "redirect each job, as in 'cmd {} >{#}.out'"},
	{"--memfree --memsuspend --load --limit --delay", "limit the number of jobs with -j"},
	{"--line-buffer --lb --ungroup -u", "let each job append to a file; the queue prints the output of whole jobs"},
	{"--pipe --pipepart --pipe-part --block", "cut the input into files with split"},
	{"-N -L -X -m --xargs", "use -n"},
	{"--delimiter -d", "separate the inputs by lines, or use -0"},
	{"--sshlogin -S --sshloginfile --slf --transfer --return", "leave it out; the balancer places the jobs, and they use the files of this machine"},
	{"--workdir --wd --nice --env --tmpdir", "use cd, nice, export or TMPDIR before mosixctl"},
	{"--plus --rpl", "change the input in the shell, as in 'x={}; cmd \"${x%%.*}\"'"},
	{"--tagstring", "use --tag"},
	{"--eta", "use --progress"},
	{"--shuf", "shuffle the inputs with shuf"},
	{"--retry-failed", "repeat the command with --resume-failed"},
}

// adviseOnFlag adds advice to the error for an unknown flag, if GNU parallel has that flag.
func adviseOnFlag(err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	flag := "--" + unknown.GetSpecifiedName()
	if unknown.GetSpecifiedShortnames() != "" {
		flag = flag[1:]
	}
	for _, l := range lackedFlags {
		if slices.Contains(strings.Fields(l.flags), flag) {
			return fmt.Errorf("the queue lacks %s of GNU parallel: %s", flag, l.advice)
		}
	}
	return err
}
