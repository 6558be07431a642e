package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/test/clitest"
	"mosix/test/wait"
)

// wideFiles has a Makefile whose jobs wait until WANT of them have started. most prints how many ran at once.
const wideFiles = `
cat >Makefile <<'E'
all: 1 2 3 4
1 2 3 4: ; @echo 1 >>marks; until [ $$(grep -cx 1 marks) -ge $(WANT) ]; do sleep 0.1; done; sleep 0.3; echo -1 >>marks
nested: a b
a b: ; @$(MAKE) -s -j$$(nproc)
killed: k1 k2 k3
# A job that starts slowly is an orphan before it reads PPID, so make tells it the number.
k1 k2: ; @while kill -0 $(shell echo $$PPID) 2>&-; do sleep 0.1; done
k3: ; @kill -KILL $$PPID
E
most() { awk '(n += $1) > m { m = n } END { print m }' marks; }
wide() { "$CTL" --socket none run --wide "$@"; }
`

func TestWide(t *testing.T) {
	t.Parallel()
	feature.NeedPrograms(t, "make", "bash", "flock")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct{ script, want string }{
		"no agent":   {`"$CTL" --socket none nproc 2>errors; echo $?; cat errors`, fmt.Sprint(runtime.NumCPU(), `\n0\n.*warning: only this machine.*`)},
		"variables":  {`MC_CORES=7 wide sh -c 'echo $(nproc) $(nproc --ignore 1) $PYTHON_CPU_COUNT $MC_CORES ${OMP_NUM_THREADS-unset}'`, `3 2 3 7 unset`},
		"status":     {`wide sh -c 'exit 7'; echo $?; wide sh -c 'kill -PIPE $$'; echo $?; wide missing 2>errors; echo $?`, `7\n141\n127`},
		"refusals":   {`MOSIX_NPROC=0 wide true; wide --queue true ::: 1; echo $?`, `.*want a number.*\n.*one command.*\n125`},
		"by path":    {`wide $(command -v make) WANT=3; most`, `3`},
		"nested":     {`wide "$CTL" --socket none run --wide sh -c 'make -j$(nproc) nested WANT=3'; most`, `3`},
		"own number": {`wide make -j4 WANT=4; most`, `4`},
		"own flags":  {`MAKEFLAGS=-j1 wide make WANT=1; most`, `1`},
		"closed":     {`wide bash -c 'make WANT=3 50<Makefile 51>&-'; most`, `3`},
		"killed":     {`wide sh -c '{ make killed; } 2>errors; make WANT=3'; most`, `3`},
		"orphan":     {`wide sh -c '(sleep 1; make WANT=3) &' | cat; most`, `3`},
		"lock":       {`(flock 9; wide true) 9>lock; flock -n lock echo free`, `free`},
		"no cache":   {`HOME=/dev/null wide nproc`, `3`},
		"afterwards": {`$(wide sh -c 'command -v make') WANT=1; most`, `1`},
		"old ninja":  {`echo -e '#!/bin/sh\necho 1.11 "$@"' >ninja; chmod +x ninja; PATH=$PWD:$PATH wide ninja all`, `1.11 -j3 all`},
		"late shim":  {`wide bash -c 'printf "#!/bin/sh\nexec %s WANT=3\n" $(command -v make) >make; chmod +x make; PATH=$PWD:$PATH make'; most`, `3`},
		"launcher":   {`echo -e '#!/bin/bash\nPATH=${PATH/$PWD:} exec make "$@"' >make; chmod +x make; PATH=$PWD:$PATH wide make WANT=3; most`, `3`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
			defer cancel()
			shell := exec.CommandContext(ctx, "bash", "-c", wideFiles+tc.script)
			shell.Dir = t.TempDir()
			shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
			shell.Env = []string{clitest.AsMosixctl + "=1", "CTL=" + self, "MOSIX_NPROC=3", "GORACE=atexit_sleep_ms=0",
				"PATH=" + os.Getenv("PATH"), "HOME=" + shell.Dir, "TMPDIR=" + shell.Dir}
			out, err := shell.CombinedOutput()
			if err != nil || !regexp.MustCompile(`^`+tc.want+`\n$`).Match(out) {
				t.Errorf("%v: want %s, got\n%s", err, tc.want, out)
			}
			wait.For(t, "the end of the jobserver", func() bool {
				left, err := filepath.Glob(shell.Dir + "/mosix-wide-*")
				return err == nil && len(left) == 0
			})
		})
	}
}
