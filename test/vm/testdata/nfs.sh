# Scenes of TestHomeOnNFS. Each runs as an ordinary user on n1, in a new directory of a 0700 home on NFS.
set -e
umask 077
cd "$(mktemp -d -p /mnt/home/user)"
await() { until [ -e "$1" ]; do kill -0 $!; sleep 0.5; done; }
pause='
open("ready", "w").close()
while not os.path.exists("/tmp/go"): time.sleep(0.5)
'
rm -f /tmp/go

private_program() {
	cp /usr/bin/sleep /usr/lib/x86_64-linux-gnu/libm.so.6 .
	LD_PRELOAD=$PWD/libm.so.6 ./sleep 999 >&- 2>&- &
	until grep -q libc /proc/$!/maps; do sleep 0.5; done
	cp libm.so.6 new && mv new libm.so.6
	mosixctl migrate $! n2
	mosixctl checkpoint --stop $! saved
}

mapped_data() {
	echo old >data
	python3 -c "import mmap, os, time; f = open('data'); m = mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ)${pause}assert m[:3] == b'new'" &
	await ready
	mosixctl migrate $! n2
	echo new 1<>data
	touch /tmp/go
	wait $!
}

# The test counts the copies that these lines force.
log_lines() {
	python3 -c "import os, time${pause}for n in range(30): print(n, flush=True); time.sleep(0.1)" >>log &
	await ready
	mosixctl migrate $! n2
	touch /tmp/go
	wait $!
	seq 0 29 | cmp - log
}

open_files() {
	python3 -c "import os, time
both = [open(name, 'w+b', 0) for name in ('gone', 'kept')]
os.remove('gone')
for f in both: f.write(b'text')${pause}for f in both: assert os.pread(f.fileno(), 9, 0) == b'text'" &
	await ready
	mosixctl checkpoint --stop $! saved
	wait
	touch /tmp/go
	mosixctl restart saved
}

# The test stops the server after this scene.
before_hang() {
	cp /usr/bin/sleep .
	for name in away here; do
		./sleep 9999 >&- 2>&- &
		echo $! >/tmp/$name
	done
	sleep 3
	mosixctl migrate "$(cat /tmp/away)" n2
}

# The test kills the guest between these two scenes.
conda_leaves() {
	for n in 1 2 3; do
		OPENBLAS_NUM_THREADS=1 ../conda/bin/python -c "import numpy, os
a = numpy.random.RandomState(1).rand(60, 60)
first = (a @ a).sum()
open('ready$n', 'w').close()
while not os.path.exists('/tmp/go'):
    for _ in range(20): assert (a @ a).sum() == first
print('right')" >out$n 2>&1 &
		await ready$n
	done
	until mosixctl ps --state away | awk '/python/ {print $1; exit}' | grep . >/tmp/away; do sleep 10; done
	mosixctl lock python
	mosixctl ps
}

conda_survives() {
	cd "$(readlink "/proc/$(cat /tmp/away)/cwd")"
	until mosixctl events | grep takeover; do sleep 5; done
	mosixctl checkpoint --stop "$(cat /tmp/away)" saved
	touch /tmp/go
	mosixctl restart saved
	while pgrep -x python >/dev/null; do sleep 1; done
	[ "$(cat out?)" = "$(printf 'right\nright\nright')" ]
}

"$1"
