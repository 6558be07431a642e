#!/bin/bash
# The jobs of wide_test.go. None knows of mosix.
# "wide.sh start JOB PREFIX..." runs "PREFIX... wide.sh JOB" in the new directory job.
set -e -o pipefail

if [ "$1" = start ]; then
	new=$(dirname "$0")/wide-tools/bin
	mkdir -p tools
	ln -sf "$new"/{cmake,ninja,cargo,rustc,python3} tools
	if [[ $2 = *44 ]]; then # other jobs use the system's make, which may be older than 4.4
		ln -sf "$new/make" tools
	fi
	PATH=$PWD/tools:$PATH
	rm -rf job
	mkdir job
	cd job
	exec "${@:3}" "$0" "${2%44}"
fi

parts=$(echo {1..6})

c_files() {
	for i in $parts; do
		seq 90 | sed "s/.*/int f${i}_&(int *p, int n) { int s = 0; while (n--) s += p[n] % 7 * &; return s; }/" >"$i.c"
	done
}

sum='BEGIN { for (i = 0; i < 1e7; i++) s += i; print ARGV[1], s }'
python_sum='def work(n): return sum(i % 7 for i in range(n, 10_000_000))'

case $1 in
make)
	c_files
	echo "all: ${parts// /.o }.o" >Makefile
	make -j$(nproc) CFLAGS=-O2
	cksum ./*.o
	;;
cmake)
	c_files
	printf '%s\n' 'cmake_minimum_required(VERSION 3.20)' 'project(p C)' "add_library(p OBJECT $(echo ./*.c))" >CMakeLists.txt
	CFLAGS=-O2 cmake -B build >log
	cmake --build build >log
	grep CMAKE_MAKE_PROGRAM: build/CMakeCache.txt
	cksum build/CMakeFiles/p.dir/*.o
	;;
ninja)
	c_files
	printf 'rule cc\n command = cc -O2 -c $in\n' >build.ninja
	for i in $parts; do echo "build $i.o: cc $i.c"; done >>build.ninja
	ninja >log
	cksum ./*.o
	;;
cargo) # This job and mclapply are longer: a home with one processor does not risk a large move for a few seconds.
	printf '[workspace]\nresolver = "2"\nmembers = ["c?"]\n[profile.dev]\nincremental = false\n' >Cargo.toml
	for i in $parts; do
		mkdir -p "c$i/src"
		printf '[package]\nname = "c%d"\nversion = "0.1.0"\nedition = "2021"\n' "$i" >"c$i/Cargo.toml"
		echo '#![allow(long_running_const_eval)] pub static S: u64 = { let (mut i, mut s) = (0, 0); while i < 2000000 { s += i % 7; i += 1 } s };' >"c$i/src/lib.rs"
	done
	cargo build --offline --quiet
	cksum target/debug/*.rlib
	;;
parallel)
	parallel -k "awk '$sum'" ::: $parts
	;;
xargs)
	echo "$parts" | xargs -P$(nproc) -n1 awk "$sum" | sort
	;;
pytest)
	echo "$python_sum" >test_sums.py
	for i in $parts; do echo "def test_$i(): assert work($i)"; done >>test_sums.py
	python3 -m pytest -n auto -rA | grep ^PASSED | sort
	;;
pool)
	python3 -c "$python_sum
from multiprocessing import Pool
with Pool() as pool: print(pool.map(work, range(6)))"
	;;
mclapply) # Its tasks count CPU time: on a fast processor they would end before home risks their moves.
	Rscript -e 'add <- compiler::cmpfun(function(n) { s <- 0; for (i in n:1e7) s <- s + i; s })' \
		-e 'work <- function(n) { end <- proc.time()[[1]] + 3.5; while (proc.time()[[1]] < end) s <- add(n); s }' \
		-e 'unlist(parallel::mclapply(1:6, work))'
	;;
large) # three nested makes with three compilers each; marks gets their starts, and their ends with KiB
	echo "int table[] = { $(seq -s , 850000) };" >large.c
	cat >measure.py <<-'END'
		import resource, subprocess, sys
		print(1, flush=True)
		subprocess.check_call(sys.argv[1:])
		print(-1, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
	END
	cat >Makefile <<-'END'
		.PHONY: all a b c
		all: a b c
		a b c: ; @$(MAKE) -s -j$$(nproc) $@1.o $@2.o $@3.o
		%.o: ; @python3 measure.py cc -c large.c -o $@ >>marks
	END
	make -j$(nproc)
	cksum ./*.o
	;;
esac
