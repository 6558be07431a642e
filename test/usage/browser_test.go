package usage

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"mosix/test/wait"
)

// browser is chromium, run by a user of a node. It takes commands of the DevTools protocol on a pipe,
// because libraries for that cannot start it in a lab.
type browser struct {
	t       testing.TB
	in      io.Writer
	out     *bufio.Reader
	last    int
	session string
}

type object = map[string]any

// chromium returns the path of the browser. Ubuntu has Chromium only as a snap, which needs services
// that a node lacks. Google Chrome takes its place there.
func chromium() string {
	paths := []string{"/usr/bin/chromium", "/usr/local/bin/chromium", "/usr/bin/google-chrome"}
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return paths[0]
}

func (l login) browser() *browser {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 4*patience)
	cmd := l.c.CommandContext(ctx, l.node, l.as, "sh", "-c", `exec "$0" --headless --disable-gpu --no-first-run --disable-background-networking \
		--disable-component-update --user-data-dir=$(mktemp -d) --remote-debugging-pipe 3<&0 4>&1 </dev/null >chromium.log 2>&1`, chromium())
	in, err := cmd.StdinPipe()
	check(l.t, err)
	out, err := cmd.StdoutPipe()
	check(l.t, err)
	check(l.t, cmd.Start())
	l.t.Cleanup(func() {
		if cancel(); l.t.Failed() {
			l.t.Log(l.try("tail -5 chromium.log"))
		}
	})
	b := &browser{t: l.t, in: in, out: bufio.NewReader(out)}
	tab := b.call("Target.createTarget", object{"url": "about:blank"}).TargetID
	b.session = b.call("Target.attachToTarget", object{"targetId": tab, "flatten": true}).SessionID
	b.resize(1200, 700)
	return b
}

// answer has the fields of all answers that the tests use.
type answer struct {
	TargetID, SessionID string
	Metrics             []struct {
		Name  string
		Value float64
	}
	Data   []byte
	Result struct {
		Value       any
		Description string
	}
}

func (b *browser) call(method string, params object) answer {
	b.t.Helper()
	b.last++
	request := object{"id": b.last, "method": method, "params": params}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	text, err := json.Marshal(request)
	check(b.t, err)
	_, err = b.in.Write(append(text, 0))
	check(b.t, err)
	for {
		text, err := b.out.ReadBytes(0)
		check(b.t, err)
		var m struct {
			ID     int
			Result answer
			Error  object
		}
		check(b.t, json.Unmarshal(text[:len(text)-1], &m))
		if m.Error != nil {
			b.t.Fatalf("%s: %v", method, m.Error)
		}
		if m.ID == b.last {
			return m.Result
		}
	}
}

func (b *browser) open(url string) { b.call("Page.navigate", object{"url": url}) }

func (b *browser) resize(width, height int) {
	b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
}

// eval returns the value of a JavaScript expression, or the text of its exception. $ and $$ work as in
// the browser's console.
func (b *browser) eval(js string) string {
	b.t.Helper()
	r := b.call("Runtime.evaluate", object{"expression": js, "returnByValue": true, "awaitPromise": true, "includeCommandLineAPI": true}).Result
	if r.Value == nil {
		return r.Description
	}
	return fmt.Sprint(r.Value)
}

func (b *browser) await(js, want string) {
	b.t.Helper()
	wait.Match(b.t, want, func() string { return b.eval(js) })
}

// press presses keys: single characters, or names such as Tab.
func (b *browser) press(keys ...string) {
	for _, key := range keys {
		event := object{"key": key, "windowsVirtualKeyCode": map[string]int{"Tab": 9, "Enter": 13, "Escape": 27, "ArrowDown": 40}[key]}
		if len(key) == 1 {
			event["text"] = key
		} else if key == "Enter" {
			event["text"] = "\r"
		}
		for _, event["type"] = range []string{"keyDown", "keyUp"} {
			b.call("Input.dispatchKeyEvent", event)
		}
	}
}

func (b *browser) picture(path string) {
	b.eval(`new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))`) // the page adapts to a new size
	check(b.t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(b.t, os.WriteFile(path, b.call("Page.captureScreenshot", object{}).Data, 0o644))
}
