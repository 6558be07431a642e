package plan

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// unlimited stands for a -j without a number.
const unlimited = "unlimited"

var (
	// jobsWord matches the option for the number of jobs, also after other short options as in -sj4.
	jobsWord = regexp.MustCompile(`^(?:-([BLRSdeiknpqrstvw]*)j|--jobs|--parallel)(?:=(.*)|(-?\d*))$`)
	number   = regexp.MustCompile(`^\d+$`)
	// These options of GNU parallel set its number of jobs, or give that number another meaning.
	parallelJobs  = regexp.MustCompile(`(?m)^[^#\n]*\B(-[0a-z]*[jP]|--jobs|--max-?procs)`)
	parallelModes = regexp.MustCompile(`^(-[SJ]|--(semaphore|id|fg|bg|wait|sshlogin|slf|profile|shebang|hashbang))`)
)

// JobsVariable names the variable that a tool reads in place of -j.
var JobsVariable = map[string]string{"cmake": "CMAKE_BUILD_PARALLEL_LEVEL", "cargo": "CARGO_BUILD_JOBS"}

// cargoBuilds are the commands whose -j is cargo's own. Others may pass it on to a program.
var cargoBuilds = []string{"build", "b", "check", "c", "test", "t", "bench", "doc", "install", "clippy", "rustc"}

// Call is a call of make, gmake, ninja, cmake --build or cargo.
type Call struct {
	Tool      string
	Args      []string // without the name of the tool
	MakeFlags string
	Variable  string // the value of the tool's JobsVariable
}

// Admits reports whether c takes its tokens from j. If so, args are its arguments without -j.
func (j Jobserver) Admits(c Call) (args []string, ok bool) {
	flags := j.Leave(c.MakeFlags)
	if hasJobserver(flags) { // a make with the user's own -j runs above this call
		return nil, false
	}
	options, rest := splitAtDashes(c.Args)
	jobs, options := cutJobs(options)
	switch c.Tool {
	case "cmake": // it passes the words after "--" to make or ninja
		var native string
		native, rest = cutJobs(rest)
		jobs = cmp.Or(native, jobs)
	case "cargo":
		if jobs != "" && (len(options) == 0 || !slices.Contains(cargoBuilds, options[0])) {
			return nil, false
		}
	}
	jobs = cmp.Or(jobs, c.Variable, jobsInFlags(flags))
	if j.isCount(jobs) || jobs == "" && j.isIn(c.MakeFlags) {
		return slices.Concat(options, rest), true
	}
	return nil, false
}

func splitAtDashes(words []string) (options, rest []string) {
	i := slices.Index(words, "--")
	if i < 0 {
		return words, nil
	}
	return words[:i], words[i:]
}

// cutJobs returns the value of the last -j in words or "", and the words without any -j.
func cutJobs(words []string) (jobs string, others []string) {
	for i := 0; i < len(words); i++ {
		m := jobsWord.FindStringSubmatch(words[i])
		if m == nil {
			others = append(others, words[i])
			continue
		}
		if m[1] != "" {
			others = append(others, "-"+m[1])
		}
		jobs = cmp.Or(m[2], m[3], unlimited)
		if jobs == unlimited && i+1 < len(words) && number.MatchString(words[i+1]) {
			i++
			jobs = words[i]
		}
	}
	return jobs, others
}

// NinjaTakesTokens reports whether the output of ninja --version is that of 1.13 or later.
func NinjaTakesTokens(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	return err == nil && (major > 1 || major == 1 && minor >= 13)
}

// ParallelArgs returns the arguments of GNU parallel for count jobs. settings has $PARALLEL and the
// files of its configuration. A -j in args comes later, and wins.
func ParallelArgs(args []string, settings string, count int) []string {
	words := slices.Concat(args, strings.Fields(settings))
	if parallelJobs.MatchString(settings) || slices.ContainsFunc(words, parallelModes.MatchString) {
		return args
	}
	return slices.Concat([]string{"-j" + strconv.Itoa(count)}, args)
}

// AsksFor reports whether the words of a command ask for exactly n jobs, by -j or by the -P of xargs.
func AsksFor(words []string, n int) bool {
	jobs, _ := cutJobs(words)
	return jobs == strconv.Itoa(n) || slices.Contains(words, "-P"+strconv.Itoa(n))
}
