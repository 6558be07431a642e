package watchdog

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// usageColumns are the columns of ps that show CPU time or memory.
var usageColumns = strings.Fields(`time cputime cputimes times bsdtime atime pcpu %cpu cp cuc cuu
	rss rssize rsz vsz vsize sz size drs pss uss pmem %mem`)

// usageFormat matches an argument that chooses a set of such columns, as in ps u -p 7 or ps vhp 7.
var usageFormat = regexp.MustCompile(`^([hw]*[uv][hw]*p?|-F)$`)

// asksForUsage reports whether the arguments of ps select the job, and name a column with CPU time
// or memory. The default columns do not count: scripts use ps -p to see whether a process lives.
func asksForUsage(args []string, job Line) bool {
	words := wordsOf(args)
	has := func(word string) bool { return slices.Contains(words, word) }
	number := func(n int) bool { return has(strconv.Itoa(n)) }
	p := job[0]
	selected := number(p.InnerPID) ||
		has("--ppid") && len(job) > 1 && number(job[1].PID) ||
		(has("-g") || has("-s") || has("--sid")) && (number(p.Session) || number(p.Group)) ||
		has("-C") && has(p.Name)
	return selected && (slices.ContainsFunc(usageColumns, has) || slices.ContainsFunc(args, usageFormat.MatchString))
}

// wordsOf splits arguments into options and the items of their lists: -orss=,time gives -o, rss and time.
func wordsOf(args []string) (words []string) {
	for _, arg := range args {
		if len(arg) > 2 && arg[0] == '-' && strings.IndexByte("oOpqgsC", arg[1]) >= 0 {
			words, arg = append(words, arg[:2]), arg[2:]
		}
		words = append(words, strings.FieldsFunc(arg, func(c rune) bool { return strings.ContainsRune(",=: ", c) })...)
	}
	return words
}
