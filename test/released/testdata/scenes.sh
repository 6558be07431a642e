# Each command of a scene begins with this file.
set -o pipefail
config=/run/mosix-lab/state/mosixd.toml # of a lab's node
state=/run/mosix-lab/state/id
files=/run/mosix-lab/bin/files
[ -d /run/mosix-lab/bin -a -f /tmp/job ] && job=$(</tmp/job)

# alone runs mosixctl as on a machine without an agent.
alone() { mosixctl --socket "$PWD/none" "$@"; }

# key checks a configuration with these lines, and rule a rule.
key() {
	printf '%s\n' "$@" >key.toml
	[[ $1 = rules* ]] || sed -i '1i rules = "none"' key.toml
	mosixd --check -c key.toml
}
rule() { printf '%s\n' '[[rule]]' "$@" >rules.toml && key "rules = '$PWD/rules.toml'"; }

# start starts a process that sleeps. Its PID is $job from then on.
start() {
	setsid sleep 1000 </dev/null >/dev/null 2>&1 &
	job=$!
	echo $job >/tmp/job
	soon grep -qx sleep /proc/$job/comm
}

# soon waits until a command succeeds. prints succeeds if the output of a command has a pattern.
soon() {
	until "$@" >/dev/null 2>&1; do
		((SECONDS < 30)) || { "$@"; return; }
		sleep 0.05
	done
}
prints() { "${@:2}" | grep -E -- "$1"; }

# restore gives this node a state directory of the release, and takes its seeds away.
restore() {
	rm -r $state && cp -r $files/$1 $state && chmod -R go= $state && sed -i /^seeds/d $config
}

# place asks where a program would start. Further arguments are members of the request.
place() { http POST /v1/place "{\"pid\":$$,\"program\":\"/usr/bin/$1\"${2:+,$2}}"; }
