#!/bin/bash
# Usage: make-files.sh RELEASE
# Writes the directory files-RELEASE with the mosixctl and mosixd on PATH, which must be those of that release.
# It needs root and a C compiler, and takes two minutes. Afterwards record state-RELEASE.txt.
set -eu
cd "$(dirname "$0")"
files=files-$1
export MOSIX_LAB=make-files
on() { mosixctl lab exec --user "$2" "$1" -- bash -c "$(<scenes.sh)"$'\nset -e\n'"$3"; }
save() { mkdir -p "$files/$1" && on "$2" root "tar -C $3 -c $4" | tar -C "$files/$1" -x --no-same-owner; }

mkdir "$files"
mosixctl lab up --nodes 4 --no-agents
trap 'mosixctl lab down' EXIT

# Three nodes get certificates for a hundred years. n1 has the authority, and n4 joins by a token.
dir=/run/mosix-lab/$MOSIX_LAB
rm -r $dir/n?/id
mosixctl cluster init $dir/n1/id
for n in n1 n2 n3; do
	mosixctl cluster admit --authority $dir/n1/id --state-dir $dir/$n/id --valid 36500d $n
	on $n root 'mosixctl agent start --config $config'
done
on n1 root 'soon prints "n2 +alive" mosixctl status; soon prints "n3 +alive" mosixctl status; mosixctl cluster promote n2'
token() { on "$1" root "mosixctl cluster token --valid 365d --machines $2" | grep -o 'mosix-.*'; }
token n2 1 | on n4 root 'mosixctl cluster join - --config $config'

# Gains, the history of a job, and that of a program.
on n1 user1 'soon prints "n2 +alive +[0-9]" mosixctl status
	mosixctl run --on n2 -- bash -c "until ((SECONDS > 3)); do :; done; exit 7" &
	echo $! >ended; wait $! || true
	for i in 1 2 3 4 5 6; do timeout 3 sha256sum /dev/zero || true; done'
until [ -e $dir/n1/id/programs.json ]; do sleep 1; done

# A queue is interrupted. Its first job is unfinished, and the output of the others waits.
on n1 user1 'mosixctl run -j 3 --joblog jobs.log "until [ {} != a -o -e go ]; do sleep 1; done; echo {}; echo {} >>ran; [ {} != c ]" ::: a b c &
	soon awk "END { exit NR < 3 }" jobs.log; kill $!; wait $! || true'

# A detached queue is cancelled. Its second job is unfinished, and the output of the third one waits.
on n1 user1 'mkdir sweep; cd sweep; queue=$(env -i HOME=$HOME PATH=$PATH WORD=kept mosixctl run -j 3 --detach \
		"until [ {} != y -o -e go ]; do sleep 1; done; echo {} \$WORD; echo {} >>ran; [ {} != z ]" ::: x y z)
	soon prints " 2/3 " mosixctl jobs; mosixctl jobs cancel $queue'

# SIGTERM saves a job. Its program needs no library, and is removed, so a restart takes the saved one.
on n1 user1 'mkdir job; cd job; cc -Os -static -nostdlib -fno-stack-protector -s -Wl,--build-id=none -o golden -x c -
	mosixctl run --checkpoint 1h --dir saved -- env -i ./golden </dev/null >>out 2>&1 &
	soon test -s out; kill $!; wait $! || test -e saved/1.manifest; rm golden' <../../../migrator/checkpoint/testdata/golden.c

# What users and owners have said.
on n1 user1 'mosixctl offer; start; mosixctl lock $job'
on n1 user2 'mosixctl stay'
on n1 root 'mosixctl setspeed 0.5'
on n2 root 'mosixctl setspeed 50; mosixctl block; mosixctl stay; mosixctl owner here'

# n3 is removed while it is off. A removal revokes all tokens, so the token comes last.
on n3 root 'mosixctl agent stop --config $config'
on n1 root 'soon prints "n4 +alive" mosixctl cluster nodes; mosixctl cluster remove n3'
on n2 root 'soon test -e $state/removed'
token n1 1 >"$files/token"
save run n1 /run/mosix locks.json
for n in n4 n2 n1; do on $n root 'mosixctl agent stop --config $config'; done
for n in n1 n2 n3; do save $n $n '$state' '--exclude mosixd.log .'; done
save home n1 /home/user1 'ended jobs.log jobs.log.output job sweep .local'
