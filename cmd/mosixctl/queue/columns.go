package queue

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// separator is a character that people and spreadsheets put between columns.
type separator struct{ char, name, pattern string }

var separators = []separator{{"\t", "tabs", `\t`}, {";", "semicolons", ";"}, {",", "commas", ","}, {"|", "bars", `\|`}, {" ", "spaces", " +"}}

var decimalComma = regexp.MustCompile(`\d,\d`)

// Doubts returns a sentence for each sign that --colsep does not fit the inputs. They are no errors,
// because GNU parallel runs such jobs, and a last column may be optional.
func (j *Jobs) Doubts() []string {
	if j.form.Columns == nil || j.parts == nil || j.form.PerJob == NoInputs {
		return nil
	}
	missing := j.missingColumn()
	doubts := []string{missing}
	for _, list := range j.lists {
		rows := slices.DeleteFunc(slices.Clone(list), j.isBlank)
		if missing != "" || len(j.lists) == 1 { // of several lists, some may be no tables
			doubts = append(doubts, j.otherSeparator(rows))
		}
		doubts = append(doubts, j.quotedColumn(rows))
		if i := slices.IndexFunc(list, j.isBlank); i >= 0 {
			doubts = append(doubts, fmt.Sprintf("input %d (%.60q) has only spaces or separators, and runs with empty columns; delete such lines, or check --colsep, which is a regular expression", i+1, list[i]))
		}
	}
	return slices.DeleteFunc(doubts, func(d string) bool { return d == "" })
}

func (j *Jobs) isBlank(row string) bool {
	return strings.TrimSpace(j.form.Columns.ReplaceAllString(row, "")) == ""
}

// missingColumn describes the jobs that lack a column which the command names; "": there are none.
func (j *Jobs) missingColumn() string {
	highest := slices.MaxFunc(j.parts, func(a, b part) int { return a.list - b.list }).list
	var short []int
	for i := range j.Len() {
		if len(j.inputs(i)) < highest {
			short = append(short, i)
		}
	}
	if len(short) == 0 {
		return ""
	}
	return fmt.Sprintf("--colsep '%s' finds no column {%d} in %d of %d jobs, first in job %d (%.60q); it stays empty",
		j.form.Columns, highest, len(short), j.Len(), short[0]+1, j.tag(short[0]))
}

// otherSeparator names a separator that all rows have, if --colsep matches at most decimal commas in them.
func (j *Jobs) otherSeparator(rows []string) string {
	splits := func(row string) bool {
		if strings.ContainsAny(row, ";\t") {
			row = decimalComma.ReplaceAllString(row, "0")
		}
		return j.form.Columns.MatchString(row)
	}
	if len(rows) == 0 || slices.ContainsFunc(rows, splits) {
		return ""
	}
	for _, s := range separators {
		lacks := func(row string) bool { return !strings.Contains(strings.TrimSpace(row), s.char) }
		if !j.form.Columns.MatchString(s.char) && !slices.ContainsFunc(rows, lacks) {
			return fmt.Sprintf("all inputs have %s, as in %.60q; if those separate the columns, give --colsep '%s'", s.name, rows[0], s.pattern)
		}
	}
	return ""
}

// quotedColumn names the first row with a column that begins with a quote, as in CSV; "": there is none.
func (j *Jobs) quotedColumn(rows []string) string {
	isQuoted := func(column string) bool { return strings.HasPrefix(strings.TrimSpace(column), `"`) }
	for _, row := range rows {
		if strings.Contains(row, `"`) && slices.ContainsFunc(j.form.Columns.Split(row, -1), isQuoted) {
			return fmt.Sprintf("--colsep keeps quotes, and also splits between them; if they are those of CSV, save the table without them: %.60s", row)
		}
	}
	return ""
}
