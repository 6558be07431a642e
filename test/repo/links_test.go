package repo_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	markLink    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	namedPage   = regexp.MustCompile(`\bdocs/[\w/-]{2,}\.md(?:#[\w-]+)?`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^\w -]`)
)

// Every relative link in a document leads to a file and a heading that exist. So does every page of the
// manual that a source file, a message or a packaged file names.
func TestLinksOfDocuments(t *testing.T) {
	inRoot(t)
	checkLinks(t, ".")
}

// The installed manual has no sources beside it, and no dead link either.
func TestLinksOfInstalledManual(t *testing.T) {
	inRoot(t)
	dir := t.TempDir()
	readFile(t, "packaging/install-manual") // so that Go's test cache notices a change
	if out, err := exec.Command("packaging/install-manual", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	checkLinks(t, dir)
	page := readFile(t, dir+"/docs/architecture.md")
	if !strings.Contains(page, "[security](security.md)") || !strings.Contains(page, "| balancer, migrator/eligible |") {
		t.Errorf("links to pages must stay, and links to sources must become text:\n%s", page)
	}
}

func checkLinks(t *testing.T, root string) {
	err := fs.WalkDir(os.DirFS(root), ".", func(p string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (p == ".git" || p == "bin"):
			return fs.SkipDir
		case !d.Type().IsRegular():
			return nil
		}
		p = path.Join(root, p)
		text := readFile(t, p)
		if path.Ext(p) != ".md" {
			if strings.Contains(text, ".md") {
				for _, link := range namedPage.FindAllString(text, -1) {
					file, anchor, _ := strings.Cut(link, "#")
					checkLink(t, p, path.Join(root, file), anchor)
				}
			}
			return nil
		}
		for _, m := range markLink.FindAllStringSubmatch(text, -1) {
			switch file, anchor, _ := strings.Cut(m[1], "#"); {
			case file == "":
				checkLink(t, p, p, anchor)
			case !strings.Contains(file, "://"):
				checkLink(t, p, path.Join(path.Dir(p), file), anchor)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func checkLink(t *testing.T, from, file, anchor string) {
	t.Helper()
	if _, err := os.Stat(file); err != nil {
		t.Errorf("%s refers to %s, which does not exist", from, file)
		return
	}
	if anchor == "" {
		return
	}
	var anchors []string
	for _, h := range heading.FindAllStringSubmatch(readFile(t, file), -1) {
		anchors = append(anchors, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
	}
	if !slices.Contains(anchors, anchor) {
		t.Errorf("%s refers to %s#%s, but that page has only %v", from, file, anchor, anchors)
	}
}

// The table in README has every page of the manual.
func TestReadmeListsEveryPage(t *testing.T) {
	inRoot(t)
	readme := readFile(t, "README.md")
	for _, p := range manualPages(t) {
		if !regexp.MustCompile(`(?m)^\| .*\]\(` + regexp.QuoteMeta(p) + `\)`).MatchString(readme) {
			t.Errorf("the table of pages in README.md lacks %s", p)
		}
	}
}

func manualPages(t *testing.T) []string {
	t.Helper()
	pages, err := filepath.Glob("docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	return pages
}
