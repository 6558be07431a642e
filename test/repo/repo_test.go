// The tests of this directory check the repository itself: its layers, documents and scripts.
package repo_test

import (
	"os"
	"testing"
)

// inRoot makes the root of the repository the working directory of t. In TestMain, a change of the
// directory would hide the files that the tests read from Go's test cache.
func inRoot(t *testing.T) {
	t.Helper()
	t.Chdir("../..")
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
