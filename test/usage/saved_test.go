package usage

import (
	"flag"
	"path/filepath"
	"testing"

	"mosix/lab"
	"mosix/test/soak"
)

var nodeJS = flag.String("node", "node", "Node.js for TestProgramsRestart; the lab does not see /tmp and /home")

// TestProgramsRestart saves real programs, lets them work on, and kills them. Each must count its steps once.
func TestProgramsRestart(t *testing.T) {
	soak.Only(t, "restarts")
	scene := savingLab(t, lab.Options{Name: "programs", Nodes: 1})
	programs := map[string]string{"node": *nodeJS + " saved.js"}
	for _, name := range []string{"sqlite", "hdf5", "memmap", "spawn", "forkserver", "joblib"} {
		programs[name] = "/usr/bin/python3 saved.py " + name
	}
	for name, command := range programs {
		scene(name, func(u login) {
			for _, file := range []string{"saved.js", "saved.py"} {
				u.write(file, readSource(t, filepath.Join("test/usage/testdata", file)))
			}
			pid := u.begin("setsid " + command)
			u.run("mosixctl checkpoint " + pid + " saved; touch go")
			u.await("ls", "counted")
			u.run("kill -9 -" + pid)
			u.await("pgrep -s "+pid+" || echo gone", "gone")
			u.expect("touch end; mosixctl restart saved; cat out", 0, notices+`1\n2\n3$`)
		})
	}
}
