package repo_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "mosix"

// wing says whether a package is pure.
type wing int

const (
	// pure code has no net, os, syscall, unsafe, sync, log, goroutine, clock or randomness of its
	// own, so tests and simulations can run it as production does.
	pure wing = iota
	// world code touches the kernel and the network. It may import pure code, but pure code may not
	// import it.
	world
)

// floor is the position of a package. A package imports only packages of lower floors.
type floor struct {
	number int
	wing   wing
}

// floors lists all packages. A new package needs a line here and in CONTRIBUTING.md.
var floors = map[string]floor{
	"cmd/mosixd":   {12, world},
	"cmd/mosixctl": {12, world},

	"cmd/mosixctl/cli": {11, world},

	"node/daemon": {10, world},

	"node":                    {9, world},
	"cmd/mosixctl/cli/bench":  {9, world},
	"cmd/mosixctl/cli/demo":   {9, world},
	"cmd/mosixctl/cli/lab":    {9, world},
	"cmd/mosixctl/cli/jobs":   {9, world},
	"cmd/mosixctl/cli/queues": {9, world},
	"cmd/mosixctl/cli/sim":    {9, world},

	"node/home":                {8, world},
	"node/host":                {8, world},
	"lab":                      {8, world},
	"cmd/mosixctl/cli/console": {8, world},
	"node/save":                {8, world},
	"node/redirect":            {8, world},

	"balancer/agent":    {4, pure},
	"homeproxy/files":   {4, pure},
	"homeproxy/ledger":  {4, pure},
	"homeproxy/hostend": {4, pure},
	"homeproxy/homeend": {5, pure},

	"cmd/mosixctl/queue/handover": {8, world},
	"cmd/mosixctl/queue/record":   {7, world},

	"node/ferry":    {7, world},
	"node/shelljob": {7, world},
	"balancer/sim":  {7, pure},

	"homeproxy/shadow":            {6, world},
	"homeproxy/guest":             {6, world},
	"migrator/checkpoint/restart": {6, world},
	"cmd/mosixctl/wide":           {7, world},
	"cmd/mosixctl/wide/plan":      {0, pure},
	"cmd/mosixctl/queue":          {6, world},

	"migrator/checkpoint": {5, world},
	"node/membership":     {5, world},
	"node/records":        {5, world},
	"node/rules":          {5, world},
	"node/page":           {5, world},
	"migrator/freeze":     {5, world},
	"migrator/store":      {5, world},
	"migrator/snapshot":   {5, world},
	"migrator/thaw":       {5, world},

	"internal/keeper":    {4, world},
	"homeproxy/late":     {4, world},
	"migrator/libc":      {4, world},
	"migrator/stay":      {4, pure},
	"migrator/pages":     {4, world},
	"migrator/eligible":  {4, world},
	"gossip/peer":        {4, world},
	"node/watchdogs":     {4, world},
	"node/locks":         {4, world},
	"node/sampler":       {4, world},
	"node/control":       {4, world},
	"internal/admission": {4, world},
	"self":               {5, world},
	"node/metrics":       {4, world},

	"gossip":              {3, pure},
	"balancer":            {3, pure},
	"migrator":            {3, pure},
	"homeproxy":           {3, pure},
	"internal/feature":    {3, world},
	"internal/transport":  {3, world},
	"cmd/mosixctl/doctor": {5, world},
	"internal/sharers":    {3, world},
	"internal/leftover":   {3, world},
	"internal/probe":      {3, world},
	"internal/tracer":     {3, world},
	"internal/unit":       {3, world},
	"internal/userdb":     {3, world},

	"balancer/watchdog":   {2, pure},
	"balancer/leave":      {2, pure},
	"migrator/patch":      {2, pure},
	"homeproxy/burst":     {2, pure},
	"homeproxy/namecache": {2, pure},
	"internal/wire":       {2, pure},
	"node/history":        {3, pure},
	"node/gains":          {3, pure},
	"node/api":            {2, pure},
	"internal/config":     {2, world},
	"internal/identity":   {2, world},
	"internal/power":      {2, world},
	"internal/owner":      {2, world},
	"internal/procfs":     {2, world},
	"internal/boost":      {2, world},
	"internal/samefile":   {2, world},
	"internal/region":     {2, world},

	"internal/image":   {1, pure},
	"internal/seccomp": {1, pure},
	"balancer/budget":  {1, pure},
	"balancer/load":    {1, pure},
	"migrator/period":  {1, pure},
	"lab/link":         {1, pure},
	"internal/kern":    {1, world},
	"internal/cgroup":  {1, world},
	"internal/logind":  {1, world},
	"internal/stub":    {1, world},

	"internal/require":  {0, pure},
	"internal/proctext": {0, pure},
	"internal/tenth":    {0, pure},
	"internal/xsave":    {0, pure},
	"internal/hours":    {0, pure},

	"dashboards":        {0, world},
	"docs":              {0, pure},
	"internal/id":       {0, pure},
	"internal/mem":      {0, pure},
	"internal/abi":      {0, pure},
	"internal/pack":     {0, pure},
	"internal/fault":    {0, world},
	"internal/release":  {0, world},
	"internal/protocol": {0, pure},
	"internal/replace":  {0, world},
	"internal/squeeze":  {0, world},
	"internal/tick":     {0, world},
}

// testTop is the directory of test programs and their tools. They may import every package, and
// only tests may import them.
const testTop = "test"

// testHelpers may be imported by the tests of every floor.
var testHelpers = []string{"internal/feature", "test/heavy", "test/wait"}

// brains never import each other. Package node connects them.
var brains = []string{"gossip", "balancer", "migrator", "homeproxy"}

// impure lists packages that pure code must not import, nor anything below them.
var impure = []string{"net", "os", "syscall", "unsafe", "sync", "log", "crypto/rand", "io/ioutil", "os/exec", "plugin"}

// pureLibraries are the third-party modules that pure code may import: their results depend on
// their arguments alone.
var pureLibraries = []string{"github.com/klauspost/compress", "golang.org/x/arch", "golang.org/x/net/bpf"}

// clock lists what pure code must not use from package time, seeded what it may use from math/rand.
var (
	clock  = []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "Tick", "NewTimer", "NewTicker"}
	seeded = []string{"New", "NewPCG", "NewChaCha8", "NewZipf", "NewSource", "Rand", "Source", "PCG", "ChaCha8", "Zipf"}
)

// lineLimit is the number of lines that a source file must stay below.
const lineLimit = 800

// looseEnd matches the words that mark unfinished work.
var looseEnd = regexp.MustCompile(`\b(` + strings.Join([]string{"TO" + "DO", "FIX" + "ME", "X" + "XX"}, "|") + `)\b`)

var directSkip = regexp.MustCompile(`\b(t|tb)\.Skip(f|Now)?\(`)

// maySkip lists the files that skip tests for a reason that also holds on a build machine.
var maySkip = []string{
	"migrator/eligible/live_test.go", // a processor without protection keys
	"internal/feature/need.go", "internal/feature/feature_test.go",
	"homeproxy/hostile_test.go", "homeproxy/roundtrip_test.go", // rapid draws another input
	"internal/kern/priority_test.go",       // the kernel is too old
	"test/conformance/conformance_test.go", // known faults, and CONFORMANCE_ONLY
	"test/heavy/heavy.go",                  // tools/test full runs the test
	"test/soak/soak.go",                    // make soak runs the test
}

func TestFloors(t *testing.T) {
	inRoot(t)
	tree := os.DirFS(".")
	for _, s := range inspect(tree, floors) {
		t.Error(s)
	}
	for p := range floors {
		if files, err := fs.Glob(tree, p+"/*.go"); err != nil || len(files) == 0 {
			t.Errorf("floors_test.go lists %q, but there is no such package", p)
		}
	}
}

// CONTRIBUTING.md must show every package on the floor that the table gives it.
func TestContributingShowsEveryPackage(t *testing.T) {
	inRoot(t)
	b, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{} // floor number to its table rows
	for line := range strings.Lines(string(b)) {
		if m := drawnFloor.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			rows[m[1]] += " " + m[2] + " "
		}
	}
	for p, f := range floors {
		n := strconv.Itoa(f.number)
		if !slices.Contains(strings.Fields(rows[n]), p) {
			t.Errorf("CONTRIBUTING.md does not show %s on floor %s, as floors_test.go does", p, n)
		}
	}
}

var drawnFloor = regexp.MustCompile(`^\| *(\d+) *\|(.*)$`)

// source is one file of the tree.
type source struct {
	path string // slash-separated, from the root
	test bool
	ast  *ast.File
	fset *token.FileSet
}

func (s source) dir() string { return path.Dir(s.path) }

// inspect returns one sentence for each violation in tree. It reads the files itself. If it asked
// the go command, Go's test cache would return old results, because it does not notice which files
// that command reads.
func inspect(tree fs.FS, floors map[string]floor) (bad []string) {
	report := func(format string, a ...any) { bad = append(bad, fmt.Sprintf(format, a...)) }
	packages := map[string][]source{}
	err := fs.WalkDir(tree, ".", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if skipDir(tree, p, d.Name()) {
				return fs.SkipDir
			}
			return nil
		}
		text, ok := textOf(tree, p, d)
		if !ok {
			return nil
		}
		for i, line := range strings.Split(text, "\n") {
			if w := looseEnd.FindString(line); w != "" {
				report("%s:%d says %s: finish the work, or write it where people look for it.", p, i+1, w)
			}
		}
		if at := directSkip.FindStringIndex(text); at != nil && path.Ext(p) == ".go" && !slices.Contains(maySkip, p) {
			report("%s:%d skips a test: use feature.Need or feature.Unless, so that MOSIX_NO_SKIP holds.", p, strings.Count(text[:at[0]], "\n")+1)
		}
		if ext := path.Ext(p); ext == ".go" || ext == ".s" {
			if n := strings.Count(text, "\n"); n >= lineLimit {
				report("%s has %d lines: split it by subject before %d.", p, n, lineLimit)
			}
		}
		if path.Ext(p) != ".go" {
			return nil
		}
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, p, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			report("%s cannot be parsed: %v.", p, err)
			return nil
		}
		s := source{path: p, test: strings.HasSuffix(p, "_test.go"), ast: f, fset: fset}
		packages[s.dir()] = append(packages[s.dir()], s)
		return nil
	})
	if err != nil {
		report("the tree cannot be read: %v.", err)
	}
	for dir, files := range packages {
		_, placed := floors[dir]
		inTest := dir == testTop || strings.HasPrefix(dir, testTop+"/")
		code := slices.ContainsFunc(files, func(s source) bool { return !s.test })
		if code && !placed && !inTest {
			report("package %s has no floor: give it a line in the table of floors_test.go.", dir)
		}
		if code {
			checkComment(dir, files, report)
		}
		for _, s := range files {
			checkImports(s, floors, report)
			if f := floors[dir]; placed && f.wing == pure && !s.test {
				checkPure(s, report)
			}
		}
	}
	slices.Sort(bad)
	return bad
}

// skipDir reports whether the directory p contains no code of this module.
func skipDir(tree fs.FS, p, name string) bool {
	if p == "." {
		return false
	}
	if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") || name == "testdata" || name == "bin" {
		return name != ".ci"
	}
	_, err := fs.Stat(tree, path.Join(p, "go.mod"))
	return err == nil
}

// textOf returns the content of p if it is a source file or a document. Otherwise ok is false.
func textOf(tree fs.FS, p string, d fs.DirEntry) (text string, ok bool) {
	switch path.Ext(p) {
	case ".go", ".s", ".md", ".toml", ".yml", ".service", ".sh":
	default:
		if d.Name() != "Makefile" && !strings.HasPrefix(p, ".ci/") {
			return "", false
		}
	}
	b, err := fs.ReadFile(tree, p)
	return string(b), err == nil
}

func checkComment(dir string, files []source, report func(string, ...any)) {
	text, main := "", false
	for _, s := range files {
		if s.test {
			continue
		}
		main = main || s.ast.Name.Name == "main"
		if s.ast.Doc != nil {
			text += s.ast.Doc.Text()
		}
	}
	switch {
	case text == "":
		report("package %s has no package comment: say what it is and what it keeps true.", dir)
	case !main && !strings.Contains(text, "invariant"):
		report("the comment of package %s does not name its invariant.", dir)
	}
}

func checkImports(s source, floors map[string]floor, report func(string, ...any)) {
	dir := s.dir()
	from, placed := floors[dir]
	for _, spec := range s.ast.Imports {
		imp, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue
		}
		switch {
		case imp == "unsafe" && !strings.HasSuffix(s.path, "_unsafe.go") && !strings.HasSuffix(s.path, "_unsafe_test.go"):
			report("%s imports unsafe: move that code to a file whose name ends in _unsafe.go.", s.path)
		case below(imp, "golang.org/x/sys") && dir != "internal/kern" && !below(dir, testTop):
			report("%s imports %s: only internal/kern may; add what is needed there.", s.path, imp)
		}
		to, ours := strings.CutPrefix(imp, module+"/")
		if !ours || s.test && slices.Contains(testHelpers, to) {
			continue
		}
		if b, c := brainOf(dir), brainOf(to); b != "" && c != "" && b != c {
			report("%s imports %s: the brains %s and %s must not import each other; connect them in package node.", s.path, to, b, c)
			continue
		}
		if below(dir, "internal") && !below(to, "internal") {
			report("%s imports %s: nothing under internal imports a package outside it.", s.path, to)
			continue
		}
		if below(to, "node") && slices.ContainsFunc(brains, func(b string) bool { return below(dir, b) }) {
			report("%s imports %s: a package below a brain must not know the agent; let package node convert its types.", s.path, to)
			continue
		}
		if below(to, testTop) && !below(dir, testTop) && !s.test {
			report("%s imports %s: only tests may import packages below %s.", s.path, to, testTop)
			continue
		}
		target, known := floors[to]
		if !placed || !known || to == dir {
			continue // a missing floor is reported once, at the package itself
		}
		if s.test {
			if target.number > from.number {
				report("%s imports %s: a test of floor %d cannot use floor %d; move it to a package of a higher floor.", s.path, to, from.number, target.number)
			}
			continue
		}
		if from.wing == pure && target.wing == world {
			report("%s imports %s: pure code must not import world code; pass what it needs as an argument.", s.path, to)
		}
		if target.number >= from.number {
			report("%s imports %s: floor %d cannot import floor %d.", s.path, to, from.number, target.number)
		}
	}
}

// brainOf returns p if it is the root package of a brain, else "". Packages below a brain do not
// count.
func brainOf(p string) string {
	if slices.Contains(brains, p) {
		return p
	}
	return ""
}

func checkPure(s source, report func(string, ...any)) {
	names := map[string]string{} // local name to import path, for packages of which only a part is allowed
	for _, spec := range s.ast.Imports {
		imp, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue
		}
		if slices.ContainsFunc(impure, func(p string) bool { return below(imp, p) }) {
			report("%s imports %s: pure code has no net, os, syscall, unsafe, sync, log or randomness of its own.", s.path, imp)
		}
		first, _, _ := strings.Cut(imp, "/")
		if strings.Contains(first, ".") && !slices.ContainsFunc(pureLibraries, func(p string) bool { return below(imp, p) }) {
			report("%s imports %s: pure code uses the standard library and mosix only.", s.path, imp)
		}
		if imp == "time" || imp == "math/rand" || imp == "math/rand/v2" {
			local := "rand"
			if imp == "time" {
				local = "time"
			}
			if spec.Name != nil {
				local = spec.Name.Name
			}
			names[local] = imp
		}
	}
	ast.Inspect(s.ast, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report("%s:%d starts a goroutine: pure code must not start any.", s.path, s.fset.Position(n.Pos()).Line)
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if !ok {
				return true
			}
			line := s.fset.Position(n.Pos()).Line
			switch imp := names[x.Name]; {
			case imp == "time" && slices.Contains(clock, n.Sel.Name):
				report("%s:%d uses time.%s: pure code gets the time as an argument.", s.path, line, n.Sel.Name)
			case strings.HasPrefix(imp, "math/rand") && !slices.Contains(seeded, n.Sel.Name):
				report("%s:%d uses rand.%s: pure code gets its *rand.Rand as an argument.", s.path, line, n.Sel.Name)
			}
		}
		return true
	})
}

// below reports whether p is top or lies below it.
func below(p, top string) bool { return p == top || strings.HasPrefix(p, top+"/") }

// Each violation must give its one sentence.
func TestFloorsNoticeViolations(t *testing.T) {
	house := map[string]floor{
		"gossip": {3, pure}, "balancer": {3, pure}, "balancer/load": {1, pure}, "gossip/peer": {4, world},
		"internal/kern": {1, world}, "internal/id": {0, pure}, "node": {7, world}, "internal/feature": {4, world},
	}
	const doc = "// Package p has one invariant.\n"
	for _, c := range []struct {
		name, file, text string
		want             []string // parts of the expected sentences, in order; nil if nothing is wrong
	}{
		{"clean pure", "gossip/a.go", doc + "package gossip\nimport (\n\"time\"\n\"math/rand/v2\"\n_ \"mosix/internal/id\"\n)\nvar D = time.Second\nvar R = rand.New(rand.NewPCG(1, 2))\n", nil},
		{"clean world", "node/a.go", doc + "package node\nimport (\n\"os\"\n_ \"mosix/gossip\"\n_ \"mosix/gossip/peer\"\n)\nvar P = os.Getpid\n", nil},
		{"no floor", "attic/a.go", doc + "package attic\n", []string{"package attic has no floor"}},
		{"out of internal", "internal/feature/a.go", doc + "package feature\nimport _ \"mosix/gossip\"\n", []string{"nothing under internal"}},
		{"out of internal, in a test", "internal/id/a_test.go", "package id\nimport _ \"mosix/test/workload\"\n", []string{"nothing under internal"}},
		{"upward", "internal/kern/a.go", doc + "package kern\nimport _ \"mosix/internal/feature\"\n", []string{"floor 1 cannot import floor 4"}},
		{"sideways", "gossip/peer/a.go", doc + "package peer\nimport _ \"mosix/internal/feature\"\n", []string{"floor 4 cannot import floor 4"}},
		{"pure knows world", "balancer/a.go", doc + "package balancer\nimport _ \"mosix/internal/kern\"\n", []string{"pure code must not import world code"}},
		{"brains", "gossip/a.go", doc + "package gossip\nimport _ \"mosix/balancer\"\n", []string{"must not import each other"}},
		{"brains, in a test", "gossip/a_test.go", "package gossip\nimport _ \"mosix/balancer\"\n", []string{"must not import each other"}},
		{"a brain may import a package below another", "gossip/a.go", doc + "package gossip\nimport _ \"mosix/balancer/load\"\n", nil},
		{"os", "gossip/a.go", doc + "package gossip\nimport _ \"os\"\n", []string{"imports os: pure code has no"}},
		{"below sync", "gossip/a.go", doc + "package gossip\nimport _ \"sync/atomic\"\n", []string{"imports sync/atomic"}},
		{"log/slog", "gossip/a.go", doc + "package gossip\nimport _ \"log/slog\"\n", []string{"imports log/slog"}},
		{"crypto/rand", "gossip/a.go", doc + "package gossip\nimport _ \"crypto/rand\"\n", []string{"imports crypto/rand"}},
		{"below net", "gossip/a.go", doc + "package gossip\nimport _ \"net/netip\"\n", []string{"imports net/netip"}},
		{"other's library", "gossip/a.go", doc + "package gossip\nimport _ \"github.com/some/thing\"\n", []string{"the standard library and mosix only"}},
		{"clock", "gossip/a.go", doc + "package gossip\nimport \"time\"\nvar T = time.Now()\n", []string{"a.go:4 uses time.Now"}},
		{"clock by another name", "gossip/a.go", doc + "package gossip\nimport clk \"time\"\nfunc F() { clk.Sleep(1) }\n", []string{"uses time.Sleep"}},
		{"global randomness", "gossip/a.go", doc + "package gossip\nimport \"math/rand/v2\"\nvar N = rand.IntN(3)\n", []string{"uses rand.IntN"}},
		{"goroutine", "gossip/a.go", doc + "package gossip\nfunc F() { go F() }\n", []string{"starts a goroutine"}},
		{"tests of pure code may use the world", "gossip/a_test.go", "package gossip\nimport (\n\"os\"\n\"time\"\n)\nvar T, P = time.Now(), os.Getpid()\n", nil},
		{"tests may use helpers from above", "gossip/a_test.go", "package gossip\nimport _ \"mosix/internal/feature\"\n", nil},
		{"tests do not climb", "gossip/a_test.go", "package gossip\nimport _ \"mosix/gossip/peer\"\n", []string{"a test of floor 3 cannot use floor 4"}},
		{"a brain knows the agent", "gossip/peer/a.go", doc + "package peer\nimport _ \"mosix/node/api\"\n", []string{"must not know the agent"}},
		{"x/sys", "node/a.go", doc + "package node\nimport _ \"golang.org/x/sys/unix\"\n", []string{"only internal/kern may"}},
		{"x/sys in kern", "internal/kern/a.go", doc + "package kern\nimport _ \"golang.org/x/sys/unix\"\n", nil},
		{"unsafe", "node/a.go", doc + "package node\nimport _ \"unsafe\"\n", []string{"ends in _unsafe.go"}},
		{"unsafe, well named", "node/a_unsafe.go", doc + "package node\nimport _ \"unsafe\"\n", nil},
		{"unsafe in a test", "node/a_unsafe_test.go", "package node\nimport _ \"unsafe\"\n", nil},
		{"no comment", "node/a.go", "package node\n", []string{"package node has no package comment"}},
		{"no invariant", "node/a.go", "// Package node composes.\npackage node\n", []string{"does not name its invariant"}},
		{"a main needs none", "test/x/main.go", "// Command x does x.\npackage main\n", nil},
		{"test programs use each other", "test/x/main.go", "// Command x does x.\npackage main\nimport _ \"mosix/test/workload\"\n", nil},
		{"code uses test programs", "node/a.go", doc + "package node\nimport _ \"mosix/test/workload\"\n", []string{"only tests may import packages below test"}},
		{"long file", "node/a.go", doc + "package node\n" + strings.Repeat("//\n", lineLimit), []string{"split it by subject"}},
		{"long assembly", "node/a_amd64.s", strings.Repeat("//\n", lineLimit), []string{"split it by subject"}},
		{"loose end", "node/a.go", doc + "package node // TO" + "DO: more\n", []string{"a.go:2 says TO" + "DO"}},
		{"loose end in a document", "docs/a.md", "a\nX" + "XX\n", []string{"a.md:2 says X" + "XX"}},
		{"skip", "node/a_test.go", "package node\nfunc F() { t.Sk" + "ip() }\n", []string{"a_test.go:2 skips a test"}},
		{"a longer word", "docs/a.md", "mktemp a.XX" + "XXXX\n", nil},
		{"not Go", "node/a.go", "packag node\n", []string{"cannot be parsed"}},
		{"not ours", "tools/testdata/a.go", "packag node\n", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := inspect(mapFS(t, map[string]string{c.file: c.text}), house)
			if len(got) != len(c.want) {
				t.Fatalf("%d sentences %q, want %d", len(got), got, len(c.want))
			}
			for i, w := range c.want {
				if !strings.Contains(got[i], w) {
					t.Errorf("%q does not say %q", got[i], w)
				}
			}
		})
	}
}

// mapFS writes files to a temporary directory.
func mapFS(t *testing.T, files map[string]string) fs.FS {
	t.Helper()
	root := t.TempDir()
	for p, text := range files {
		p = filepath.Join(root, filepath.FromSlash(p))
		if err := os.MkdirAll(filepath.Dir(p), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(p, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return os.DirFS(root)
}
