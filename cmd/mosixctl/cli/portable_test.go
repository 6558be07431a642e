package cli

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestPrepared(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	args, env, cannot := prepared(sh, []string{"sh", "-c", ":"}, []string{"A=1"}, false)
	if !slices.Equal(args, []string{"sh", "-c", ":"}) || !slices.Equal(env, []string{"A=1", "PMIX_MCA_gds=hash"}) || cannot != "" {
		t.Errorf("without --portable: %q, %q, %q", args, env, cannot)
	}
	own := []string{"PMIX_MCA_gds=ds21", "OPENBLAS_CORETYPE=Zen", "GLIBC_TUNABLES=glibc.malloc.check=1:glibc.cpu.hwcaps=-ERMS", "MOSIX_PORTABLE=no", "PYTHONWARNINGS=error"}
	_, env, _ = prepared(sh, []string{"sh"}, own, true)
	value := func(name string) string {
		for _, v := range env {
			if s, ok := strings.CutPrefix(v, name+"="); ok {
				return s
			}
		}
		return ""
	}
	for name, want := range map[string]string{"PMIX_MCA_gds": "ds21", "OPENBLAS_CORETYPE": "Zen", "MOSIX_PORTABLE": "x86-64-v3", "LD_BIND_NOW": "1"} {
		if got := value(name); got != want {
			t.Errorf("%s=%s, want %s", name, got, want)
		}
	}
	if got := value("PYTHONWARNINGS"); got != "error,ignore:During parsing environment variable" {
		t.Errorf("PYTHONWARNINGS=%s", got)
	}
	tunables := value("GLIBC_TUNABLES")
	if strings.Count(tunables, "hwcaps=") != 1 || !strings.HasPrefix(tunables, "glibc.malloc.check=1:") || !strings.HasSuffix(tunables, ",-ERMS") ||
		!strings.Contains(tunables, "-AVX512F,") {
		t.Errorf("GLIBC_TUNABLES=%s", tunables)
	}
	if _, again, _ := prepared(sh, []string{"sh"}, env, true); !slices.Equal(again, env) {
		t.Errorf("mosixctl run inside mosixctl run changes the environment again: %q, want %q", again, env)
	}
	if own[3] != "MOSIX_PORTABLE=no" {
		t.Error("prepared has changed the environment of its caller")
	}
}

// TestPreparedPrograms: the settings depend on the kind of program.
func TestPreparedPrograms(t *testing.T) {
	_, env, cannot := prepared("/proc/self/exe", []string{"test"}, nil, true) // of Go
	if cannot != "" || !slices.ContainsFunc(env, func(v string) bool { return strings.HasPrefix(v, "GODEBUG=cpu.avx512f=off") }) {
		t.Errorf("a program of Go: %q, %q", env, cannot)
	}
	java := t.TempDir() + "/java"
	args, _, _ := prepared(java, []string{"java", "Main"}, nil, true)
	if !slices.Equal(args, []string{"java", "-XX:UseAVX=2", "Main"}) {
		t.Errorf("Java is started with %q", args)
	}
}

// TestPreparedWithoutAVX2: libraries are not told to use instructions that this processor lacks.
func TestPreparedWithoutAVX2(t *testing.T) {
	was := hasAVX2
	defer func() { hasAVX2 = was }()
	for _, has := range []bool{true, false} {
		hasAVX2 = func() bool { return has }
		_, env, cannot := prepared("/usr/bin/ffmpeg", []string{"ffmpeg"}, nil, true)
		if slices.Contains(env, "OPENBLAS_CORETYPE=Haswell") != has || !slices.Contains(env, "MOSIX_PORTABLE=x86-64-v3") || (cannot != "") != has {
			t.Errorf("with AVX2 %v: %q, %q", has, env, cannot)
		}
	}
}
