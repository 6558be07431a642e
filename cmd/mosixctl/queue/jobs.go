package queue

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Jobs is a command with all combinations of its inputs.
type Jobs struct {
	parts []part // nil: the inputs are commands
	lists [][]string
	count int // combinations of inputs
	form  Form
}

// Form says how inputs become the arguments of a job.
type Form struct {
	Replace string         // stands for the input in place of {}; empty: {}
	Columns *regexp.Regexp // splits each input; nil: inputs stay whole
	PerJob  int            // inputs for each job, or NoInputs; 0 means 1
}

// NoInputs as Form.PerJob runs one job for each input, and does not pass the input to it.
const NoInputs = -1

// placeholderAt returns the placeholder with which s begins, and its length; 0: there is none. {3}
// is plain text if a job can have only two inputs: it may belong to a regular expression.
func (j *Jobs) placeholderAt(s string) (p part, length int) {
	if strings.HasPrefix(s, j.form.Replace) {
		return p, len(j.form.Replace)
	}
	m := placeholder.FindStringSubmatch(s)
	if m == nil {
		return p, 0
	}
	p.list, _ = strconv.Atoi(m[1])
	p.form = m[2] + m[3]
	if p.form == "" && j.form.Replace != "{}" || j.form.Columns == nil && p.list > len(j.lists)*max(j.form.PerJob, 1) {
		return p, 0
	}
	return p, len(m[0])
}

// Job is one command.
type Job struct {
	Text string // the command as messages and the job log show it
	// Script is the command for the shell. It takes the inputs from the variables in Env, so the
	// shell never parses them.
	Script string
	Env    []string
}

// part is text for the shell, and the placeholder that follows it.
type part struct {
	text string
	list int    // number of the input, from 1; 0: all inputs; -1: there is no placeholder
	form string // modifier in the braces: ".", "/", "//", "/.", "#" or ""
	// These two end the quote that is open at the placeholder, and begin it again.
	unquote, requote string
}

var (
	placeholder  = regexp.MustCompile(`^\{(?:([1-9][0-9]?)?(\.|/|//|/\.)?|(#))\}`)
	plainWord    = regexp.MustCompile(`^(?:[\w@%+=:,./-]|\{[0-9]*[./#]*\})+$`)
	wantsCommand = regexp.MustCompile(`(^|[;&|>(\n])\s*(\w+=\S*\s*)*$`) // matches if an appended word would be a command or the target of ">"
	hereDocument = regexp.MustCompile(`^[^<]<<[^<].*\n`)
	unsupported  = regexp.MustCompile(`(?s)\{(%|-[0-9]+[./]*|-?[0-9]*=.*=)\}`)                                     // placeholders of GNU parallel
	jobVariable  = regexp.MustCompile(`\$(?:(PARALLEL_(?:SEQ|JOBSLOT|TMP))\b|\{(PARALLEL_(?:SEQ|JOBSLOT|TMP))\})`) // GNU parallel sets these
	operators    = []string{"|", "||", "&&", ";", "<", ">", ">>", "2>", "2>>", "2>&1"}
)

// NewJobs combines a command with lists of inputs. The first word of the command is text for the
// shell. Each other word is one argument, unless it is an operator of the shell.
func NewJobs(command []string, lists [][]string, form Form) (*Jobs, error) {
	form.Replace = cmp.Or(form.Replace, "{}")
	j := &Jobs{lists: lists, count: 1, form: form}
	if len(command) == 0 && len(lists) == 1 {
		j.lists = [][]string{slices.DeleteFunc(slices.Clone(lists[0]), isComment)}
	}
	for _, list := range j.lists {
		if j.count *= len(list); j.count > MaxJobs {
			return nil, fmt.Errorf("the inputs make more than %d jobs", MaxJobs)
		}
	}
	if len(command) == 0 {
		return j, nil
	}
	words := slices.Clone(command)
	for i, w := range words {
		if i > 0 && w != form.Replace && !slices.Contains(operators, w) {
			words[i] = quote(w)
		}
	}
	line := strings.TrimSpace(strings.Join(words, " "))
	if p := unsupported.FindString(line); p != "" {
		return nil, fmt.Errorf("the queue lacks %s of GNU parallel; mosixctl run --help lists the placeholders", p)
	}
	if m := jobVariable.FindStringSubmatch(line); m != nil && os.Getenv(m[1]+m[2]) == "" {
		return nil, fmt.Errorf("the queue lacks $%s of GNU parallel: use {#} for a number of each job, and mktemp for a file", m[1]+m[2])
	}
	var err error
	if j.parts, err = j.parse(line); len(j.parts) == 1 {
		j.parts, err = j.parse(line + " " + form.Replace)
		if len(j.parts) == 1 || wantsCommand.MatchString(line) {
			return nil, fmt.Errorf("the input would not be an argument at the end of %q: put %s where it belongs", line, form.Replace)
		}
	}
	return j, err
}

// quotes has the texts that end and begin each kind of quote. '$' stands for $'…'.
var quotes = map[byte][2]string{'"': {`"`, `"`}, '\'': {"'", "'"}, '$': {"'", "$'"}}

// parse splits a line for the shell at its placeholders.
func (j *Jobs) parse(line string) (parts []part, err error) {
	open := []byte{'('}             // the quotes and parentheses that are not closed yet
	start, document := 0, len(line) // a here-document begins after this index
	for i := 0; i < len(line); i++ {
		c, in := line[i], open[len(open)-1]
		if p, length := j.placeholderAt(line[i:]); length > 0 {
			if i > document {
				return nil, errors.New("a placeholder cannot stand in or after a here-document: begin with x={}; and use $x")
			}
			p.text, p.unquote, p.requote = line[start:i], quotes[in][0], quotes[in][1]
			parts, start = append(parts, p), i+length
			i = start - 1
			continue
		}
		switch {
		case in == '$' && c == '\\':
			i++
		case in == '$' && c != '\'':
		case in == '$', c == in && in != '(', c == ')' && in == '(' && len(open) > 1:
			open = open[:len(open)-1]
		case strings.HasPrefix(line[i:], "${"):
			i++
		case in == '\'':
		case c == '\\', strings.HasPrefix(line[i:], "$$"):
			i++
		case in != '"' && strings.HasPrefix(line[i:], "$'"):
			open = append(open, '$')
			i++
		case in == '(' && c == '#' && (i == 0 || strings.ContainsRune(" \t\n;", rune(line[i-1]))):
			i += strings.IndexByte(line[i:]+"\n", '\n')
		case in == '(' && i > 0 && hereDocument.MatchString(line[i-1:]):
			document = min(document, i+strings.IndexByte(line[i:], '\n'))
		case c == '"', c == '`', in != '"' && (c == '\'' || c == '('), c == '(' && line[i-1] == '$':
			open = append(open, c)
		}
	}
	return append(parts, part{text: line[start:], list: -1}), nil
}

// Len returns the number of jobs.
func (j *Jobs) Len() int {
	each := max(j.form.PerJob, 1)
	return (j.count + each - 1) / each
}

// inputs returns the inputs of job i, counted from 0. The last list changes fastest.
func (j *Jobs) inputs(i int) (inputs []string) {
	if j.form.PerJob == NoInputs {
		return nil
	}
	each := max(j.form.PerJob, 1)
	for n := i * each; n < min((i+1)*each, j.count); n++ {
		combination, rest := make([]string, len(j.lists)), n
		for k, list := range slices.Backward(j.lists) {
			combination[k], rest = list[rest%len(list)], rest/len(list)
		}
		inputs = append(inputs, combination...)
	}
	if j.form.Columns == nil {
		return inputs
	}
	var columns []string
	for _, input := range inputs {
		for _, column := range j.form.Columns.Split(input, -1) {
			columns = append(columns, strings.Trim(column, " \t\r\n"))
		}
	}
	return columns
}

func (j *Jobs) tag(i int) string { return strings.Join(j.inputs(i), " ") }

// At returns job i, counted from 0.
func (j *Jobs) At(i int) Job {
	inputs := j.inputs(i)
	if j.parts == nil {
		line := strings.Join(inputs, " ")
		return Job{Text: line, Script: line}
	}
	var text, script strings.Builder
	var env []string
	for _, p := range j.parts {
		text.WriteString(p.text)
		script.WriteString(p.text)
		for k, value := range p.values(inputs, i+1) {
			if k > 0 {
				text.WriteByte(' ')
				script.WriteByte(' ')
			}
			if quoted := quote(value); quoted == value {
				text.WriteString(value)
			} else {
				text.WriteString(p.unquote + quoted + p.requote)
			}
			name := fmt.Sprintf("MOSIX_INPUT_%d", len(env)+1)
			env = append(env, name+"="+value)
			fmt.Fprintf(&script, `%s"${%s}"%s`, p.unquote, name, p.requote)
		}
	}
	return Job{Text: text.String(), Script: script.String(), Env: env}
}

// values returns the words that replace the placeholder in job number seq.
func (p part) values(inputs []string, seq int) (out []string) {
	switch {
	case p.list < 0 || p.list > len(inputs):
		return nil
	case p.form == "#":
		return []string{strconv.Itoa(seq)}
	case p.list > 0:
		inputs = inputs[p.list-1 : p.list]
	}
	for _, s := range inputs {
		if p.form == "//" {
			s = dirname(s)
		} else if strings.HasPrefix(p.form, "/") {
			_, s = path.Split(s)
		}
		if strings.HasSuffix(p.form, ".") {
			s = strings.TrimSuffix(s, path.Ext(s))
		}
		out = append(out, s)
	}
	return out
}

// dirname returns the directory of s as dirname(1) does. Unlike path.Dir it does not clean the path,
// which may be a URL.
func dirname(s string) string {
	dir, _ := path.Split(strings.TrimRight(s, "/"))
	if dir = strings.TrimRight(dir, "/"); dir == "" && path.IsAbs(s) {
		return "/"
	}
	return cmp.Or(dir, ".")
}

// quote returns s as one word for the shell.
func quote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
