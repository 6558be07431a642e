package plan

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	authOption = "--jobserver-auth="
	// carrier begins the names of two variables in MAKEFLAGS. The first shows the FIFO to ninja, but
	// not to make before 4.4, which would fail. The second hides the FIFO from cargo, which takes the
	// last authOption anywhere, and passes it on to make.
	carrier = "MOSIX_JOBSERVER_"
)

// flagWord matches a word of MAKEFLAGS, in which a backslash escapes a space.
var flagWord = regexp.MustCompile(`(?s)(?:\\.|[^ \t])+`)

// Jobserver names the jobserver of a wide run.
type Jobserver struct {
	Count       int
	Descriptors string // "R,W"; empty if the run has no jobserver
	FIFO        string // the path of the FIFO behind R
}

// splitFlags returns the words of MAKEFLAGS before "--", and the others.
func splitFlags(flags string) (options, rest []string) {
	return splitAtDashes(flagWord.FindAllString(flags, -1))
}

// Join returns the value flags of MAKEFLAGS with j added. flags must name no jobserver.
func (j Jobserver) Join(flags string) string {
	options, rest := splitFlags(flags)
	_, options = cutJobs(options)
	pipe := authOption + j.Descriptors
	forNinja := carrier + `FIFO=1\ ` + authOption + "fifo:" + j.FIFO
	forCargo := carrier + "PIPE=" + pipe
	own := []string{j.jobsOption(), pipe, forNinja, forCargo}
	return strings.Join(slices.Concat(options, own, rest), " ")
}

// Leave returns the value flags of MAKEFLAGS without what Join has added.
func (j Jobserver) Leave(flags string) string {
	if !j.isIn(flags) {
		return flags
	}
	words := slices.DeleteFunc(flagWord.FindAllString(flags, -1), func(word string) bool {
		return word == j.jobsOption() || strings.HasPrefix(word, authOption) || strings.HasPrefix(word, carrier)
	})
	return strings.Join(words, " ")
}

func (j Jobserver) jobsOption() string { return "-j" + strconv.Itoa(j.Count) }

func (j Jobserver) isIn(flags string) bool {
	options, _ := splitFlags(flags)
	return slices.Contains(options, authOption+j.Descriptors)
}

// isCount reports whether a number of jobs comes from nproc. 1 always means one job at a time.
func (j Jobserver) isCount(jobs string) bool { return j.Count > 1 && jobs == strconv.Itoa(j.Count) }

// SetsJobs reports whether a value of MAKEFLAGS has a number of jobs or a jobserver.
func SetsJobs(flags string) bool { return jobsInFlags(flags) != "" || hasJobserver(flags) }

func hasJobserver(flags string) bool {
	options, _ := splitFlags(flags)
	return slices.ContainsFunc(options, func(word string) bool {
		return strings.HasPrefix(word, authOption) || strings.HasPrefix(word, "--jobserver-fds=")
	})
}

func jobsInFlags(flags string) string {
	options, _ := splitFlags(flags)
	if len(options) > 0 && !strings.HasPrefix(options[0], "-") { // the first word needs no dash
		options[0] = "-" + options[0]
	}
	jobs, _ := cutJobs(options)
	return jobs
}
