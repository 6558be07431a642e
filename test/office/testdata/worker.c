// A worker on an emulated core. It writes its memory and its log at the pace of a real one, but naps in place of
// computing. The nap is a private futex, which a guest calls without its agent.
//
//	worker HOME MIB REWRITE TASK log|quiet
//
// pool.py uses begin and work as a library.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define PAGE 4096
#define WORDS (PAGE / 8)
#define NAP 0.2      // seconds
#define LATENCY 0.1  // a nap that ends later than this was a standstill

// cores.go and internal/kern/standin_on.go read this page.
static volatile struct {
	uint64_t magic, pid, busy;
	double tick;  // when done was counted, in Unix seconds
	double share; // its part of a core, which the benchmark sets
	double done;  // seconds of work
	uint64_t home;
} *state;

static uint64_t *memory, pages, written, seed;
static double rewrite, goal;

static double now(void) {
	struct timespec t;
	clock_gettime(CLOCK_REALTIME, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

static uint64_t noise(void) {
	seed = seed * 6364136223846793005u + 1442695040888963407u;
	return seed ^ seed >> 32;
}

static void *allocate(uintptr_t at, size_t bytes, int flags) {
	void *p = mmap((void *)at, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | flags, -1, 0);
	if (p == MAP_FAILED)
		err(1, "mmap");
	return p;
}

// write_memory fills the memory in the first second of work. Then it writes each page once in rewrite seconds.
// It changes all words, or a copy of the changed words would look cheaper than for a real program.
static void write_memory(void) {
	double passes = state->done < 1 ? state->done : 1 + (state->done - 1) / rewrite;
	for (; written < passes * pages; written++) {
		uint64_t *page = memory + written % pages * WORDS, mask = noise();
		if (written < pages)
			for (int i = 0; i < WORDS; i++)
				page[i] = noise();
		else
			for (int i = 0; i < WORDS; i++)
				page[i] += mask;
	}
}

void begin(int home, double mib, double rewrite_seconds) {
	rewrite = rewrite_seconds;
	pages = MAX(mib * 256, 1);
	memory = allocate(0, pages * PAGE, 0);
	seed = getpid();
	state = allocate(0x600000000000, PAGE, MAP_FIXED_NOREPLACE);
	state->home = home;
	state->pid = seed;
	state->tick = now();
	state->magic = 0x6e69646e617473;
}

void work(double seconds) {
	goal += seconds;
	state->tick = now();
	state->busy = 1;
	while (state->done < goal) {
		double share = state->share;
		double nap = share > 0 ? MIN(NAP, (goal - state->done) / share) : NAP;
		uint32_t word = 0;
		struct timespec timeout = {.tv_nsec = nap * 1e9};
		syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0L, &timeout, 0L, 0L);
		double woke = now();
		state->done += share * MIN(woke - state->tick, nap + LATENCY);
		state->tick = woke;
		write_memory();
	}
	state->busy = 0;
}

int main(int argc, char **argv) {
	if (argc < 6)
		errx(2, "want HOME MIB REWRITE TASK log|quiet");
	int log = -1;
	if (strcmp(argv[5], "log") == 0) {
		char name[32];
		sprintf(name, "log%d", getpid());
		log = creat(name, 0644);
		if (log < 0)
			err(1, "create %s", name);
	}
	begin(atoi(argv[1]), atof(argv[2]), atof(argv[3]));
	for (;;) {
		work(atof(argv[4]));
		if (log >= 0 && write(log, "task done\n", 10) != 10)
			err(1, "write the log");
	}
}
