package usage

import (
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// TestReload changes the configuration of a host that has a guest, and watches it with doctor from
// another node.
func TestReload(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "reload", Nodes: 3, Policy: "default", Protect: "on"})
	c.ExpectErrors("cannot reload")
	n1, n2 := userOn(t, c, "n1"), userOn(t, c, "n2")
	const dir, reload = lab.Root + "/state/conf.d", "mosixctl agent reload --config " + lab.Root + "/state/mosixd.toml"
	n2.root().run("chmod a+r " + lab.Root + "/state/mosixd.toml; mkdir " + dir)
	set := func(text string) { t.Helper(); n2.root().write(dir+"/site.toml", text) }
	guest, second, own := n1.sleeper("guest"), n1.sleeper("guest"), n2.sleeper("own")
	n1.await("mosixctl migrate "+guest+" n2", `moved from`)
	n1.await("mosixctl doctor -A", `^NODE +STATE +VERSION +RESULT(\nn\d +alive +\S+ +ok){3}\n\nNo pair .* closed to processes\.$`)

	set("move = 'offered'\nowner_idle = 5\n")
	const invalid = `conf.d/site.toml:\s+line\s+2:\s+owner_idle`
	n2.expect("mosixctl doctor", 1, `(?s)PROBLEM .*`+invalid)
	n1.expect("mosixctl doctor -A", 1, `(?s)n2 +alive +\S+ +1 problem\n.*On n2:\s+PROBLEM .*`+invalid)
	n2.root().expect("mosixctl agent reload", 1, invalid+`.*keeps its old configuration`)
	n2.expect("mosixctl rules --json | grep -c 'only_offered.:true'", 1, `^0$`)
	n2.root().run("chmod o-r " + dir + "/site.toml")
	n1.expect("mosixctl doctor --node n2 --json", 1, `site.toml has an error, and not every user may read it`)

	set("move = 'offered'\nprotect = 'off'\ntrust = 'none'\ntags = ['gpu']\nindices = 'echo licences 3'\nguests = { most = 1 }\nmdns = true\nlease = '1h'\nlog_level = 'error'")
	const applied = `trust,\s+guests,\s+tags,\s+indices,\s+move,\s+protect,\s+log_level`
	n1.expect("mosixctl doctor -A", 0, `(?s)On n2:.*`+applied+`.*agent reload.*lease.*agent restart`)
	n2.expect("mosixctl agent reload", 1, `only root`)
	n2.root().expect(reload, 0, `^Applied: `+applied+`.\nNot applied: .*lease. `)
	n2.expect("mosixctl rules --json", 0, `"only_offered":true`)
	n1.root().expect("mosixctl block --node n2", 1, `does not trust`)
	n1.expect("mosixctl migrate "+second+" n2", 3, `at most 1`)
	n2.await("mosixctl migrate "+own+" n3", `moved from`)
	n2.expect("mosixctl explain "+own, 0, `not protected|no copy|protect = "off"`)
	n1.expect("mosixctl explain "+guest, 0, `n2.*1 move`)

	set("tags = ['gpu']\nindices = 'echo licences 3'")
	n2.root().expect(reload+" --json", 0, `^{"applied":\["trust","guests","move","protect","log_level"\],"restart":\[\]}$`)
	n2.await("mosixctl explain "+own, `\(home\), 2 moves`) // it had no copy
	n1.await(`mosixctl run --select 'tag("gpu") && licences == 3' -- true && echo found`, `(?m)^found$`)

	unoffered := n2.sleeper("own")
	n2.await("mosixctl migrate "+unoffered+" n3", `moved from`)
	set("policy = 'none'\nmove = 'offered'")
	n2.root().run(reload)
	n2.await("mosixctl explain "+unoffered, `\(home\), 2 moves`)
	n2.expect("mosixctl why-not --json "+own, 0, `"policy":"none"`)

	set("guest_hours = 'Feb'")
	n2.root().expect(reload, 1, `site.toml: line 1: guest_hours`)
	set(`guest_hours = '` + n2.run("LC_ALL=C date -d '3 days' +%a") + `'`)
	n2.root().run(reload)
	n1.await("mosixctl explain "+guest, `\(home\), 2 moves`)

	n2.root().on("n3").run("mosixctl agent stop --config " + lab.Root + "/state/mosixd.toml")
	n1.await("mosixctl doctor -A --json", `{"node":"n3","state":"left","ok":false,"error":"it does not take part now","findings":\[\]}`)
}
