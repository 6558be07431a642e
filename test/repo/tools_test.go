package repo_test

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mosix/internal/feature"
)

// toolchainVersion returns the version of the module golang.org/toolchain that has the Go of go.mod.
func toolchainVersion(t *testing.T) string {
	return "v0.0.1-go" + regexp.MustCompile(`(?m)^go (.*)$`).FindStringSubmatch(readFile(t, "go.mod"))[1] + ".linux-amd64"
}

func TestToolchainIsPinned(t *testing.T) {
	inRoot(t)
	if v := toolchainVersion(t); !strings.Contains(readFile(t, "tools/setup.bash"), "\n"+v+" h1:") {
		t.Errorf("tools/setup.bash needs the sum of golang.org/toolchain@%s from Go's checksum database", v)
	}
}

// smallToolchain returns a module in the form of golang.org/toolchain, and its h1 sum.
func smallToolchain(t *testing.T) (module []byte, sum string) {
	var b bytes.Buffer
	w, list := zip.NewWriter(&b), sha256.New()
	for _, name := range []string{"VERSION", "bin/go", "pkg/tool/link", "src/_go.mod"} { // sorted, as h1 demands
		name = "golang.org/toolchain@" + toolchainVersion(t) + "/" + name
		f, err := w.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(f, "#!/bin/sh\n")
		fmt.Fprintf(list, "%x  %s\n", sha256.Sum256([]byte("#!/bin/sh\n")), name)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes(), "h1:" + base64.StdEncoding.EncodeToString(list.Sum(nil))
}

// The scripts fetch Go by the rules of GOPROXY, and install it only if its sum is right.
func TestFetchGo(t *testing.T) {
	inRoot(t)
	for _, program := range []string{"curl", "unzip"} {
		_, err := exec.LookPath(program)
		feature.Unless(t, err)
	}
	readFile(t, "tools/setup.bash") // so that Go's test cache notices a change
	module, sum := smallToolchain(t)
	path := "/golang.org/toolchain/@v/" + toolchainVersion(t) + ".zip"
	proxies := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/good" + path:
			w.Write(module)
		case "/cut" + path:
			w.Write(module[:len(module)/2])
		case "/broken" + path:
			w.WriteHeader(http.StatusInternalServerError)
		default:
			http.NotFound(w, r)
		}
	}))
	defer proxies.Close()
	for _, c := range []struct{ proxy, sum, failure string }{
		{"@/good/,direct", sum, ""},
		{"@/empty,file:///nonexistent,@/good", sum, ""},
		{"@/broken|@/good", sum, ""},
		{"@/broken,@/good", sum, "500"},
		{"@/empty,direct", sum, "404"},
		{"off", sum, "names no proxy"},
		{"@/cut", sum, "not a whole zip file"},
		{"@/good", "h1:other", "Nothing was installed"},
	} {
		cache := t.TempDir()
		run := exec.Command("bash", "-euo", "pipefail", "-c", `me=test; . tools/setup.bash; toolchain_sums=$0; fetch_go; "$go_home/bin/go"; ls "$go_home/src/go.mod"`,
			toolchainVersion(t)+" "+c.sum)
		run.Env = []string{"PATH=" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + cache, "GOPROXY=" + strings.ReplaceAll(c.proxy, "@", proxies.URL)}
		out, err := run.CombinedOutput()
		left, _ := filepath.Glob(cache + "/mosix/*")
		if good := c.failure == ""; (err == nil) != good || (len(left) == 1) != good || !strings.Contains(string(out), c.failure) {
			t.Errorf("GOPROXY=%s: %v, and %q is installed; want the failure %q:\n%s", c.proxy, err, left, c.failure, out)
		}
	}
}
