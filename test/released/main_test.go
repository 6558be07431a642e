package released

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/test/cluster"
)

// bin is a directory that every user may read. It has mosixd, mosixctl, and this program as "http"
// and "fit-checkpoint".
var bin string

func TestMain(m *testing.M) {
	run := func() error { return runTests(m) }
	switch filepath.Base(os.Args[0]) {
	case "fit-checkpoint":
		run = func() error { return fitCheckpoint(os.Args[1]) }
	case "http":
		run = func() error { return request(os.Args[1], os.Args[2], strings.Join(os.Args[3:], " ")) }
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) (err error) {
	flag.Parse()
	if *record && os.Getenv(cluster.BinEnv) == "" {
		return fmt.Errorf("-record needs the programs of a release: set %s to their directory", cluster.BinEnv)
	}
	if bin, err = os.MkdirTemp("", "mosix-released-"); err != nil {
		return err
	}
	m.Run() // go test takes the exit status from this call
	cluster.RemovePrograms()
	return os.RemoveAll(bin)
}

var fillBin = sync.OnceValue(func() error {
	built, err := cluster.Programs()
	self, selfErr := os.Executable()
	if err = cmp.Or(err, selfErr); err != nil {
		return err
	}
	for name, from := range map[string]string{"mosixd": built + "/mosixd", "mosixctl": built + "/mosixctl", "http": self, "fit-checkpoint": self} {
		// A file that this process writes can stay open in a child of another test, and then cannot be executed.
		if out, err := exec.Command("install", "-m", "755", from, filepath.Join(bin, name)).CombinedOutput(); err != nil {
			return fmt.Errorf("copy %s: %w: %s", from, err, out)
		}
	}
	return os.Chmod(bin, 0o755)
})

// programs returns bin, with the programs in it.
func programs(t *testing.T) string {
	if err := fillBin(); err != nil {
		t.Fatal(err)
	}
	return bin
}

// request prints the status and the body of an answer. Of a stream it prints the first event. A
// target that begins with a slash is a route of the node's control socket.
func request(method, target, body string) error {
	var transport http.Transport
	if strings.HasPrefix(target, "/") {
		target = "http://agent" + target
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", "/run/mosix/control.sock")
		}
	}
	req, err := http.NewRequest(method, target, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	kind, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	fmt.Println("HTTP", resp.StatusCode, kind)
	switch kind {
	case "text/event-stream":
		event, err := bufio.NewReader(resp.Body).ReadString('\n')
		_, printErr := fmt.Print(strings.TrimPrefix(event, "data: "))
		return errors.Join(err, printErr)
	case "application/json", "text/plain":
		_, err = io.Copy(os.Stdout, resp.Body)
	}
	return err
}

// fitCheckpoint lets a recorded manifest take the same way on each machine. It gets this processor and
// bounding set, and another kernel. All other keys keep the bytes that the release has written.
func fitCheckpoint(path string) error {
	file, readErr := os.ReadFile(path)
	cpu, cpuErr := json.Marshal(eligible.LocalCPU())
	own, err := checkpoint.RightsOf(os.Getpid())
	if err := errors.Join(readErr, cpuErr, err); err != nil {
		return err
	}
	head, body, _ := bytes.Cut(file, []byte("\n"))
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(body, &keys); err != nil {
		return err
	}
	keys["cpu"] = cpu
	keys["kernel"] = json.RawMessage(`"another"`)
	keys["rights"] = regexp.MustCompile(`"bounding":\d+`).ReplaceAll(keys["rights"], fmt.Append(nil, `"bounding":`, own.Caps.Bounding))
	body, err = json.Marshal(keys)
	if err != nil {
		return err
	}
	format := head[:bytes.LastIndexByte(head, ' ')]
	return os.WriteFile(path, fmt.Appendf(nil, "%s %x\n%s", format, sha256.Sum256(body), body), 0)
}
