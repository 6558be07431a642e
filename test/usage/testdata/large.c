// large MIB: fills that much memory with numbers that cannot be compressed, creates the file ready, and naps.
// SIGUSR1 makes it write 1% of its pages. After SIGUSR1 or SIGUSR2 it writes to the file gap the longest
// pause in ms that it has seen since the last signal.
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static volatile sig_atomic_t got;
static void note(int sig) { got = sig; }

static double now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1e3 + t.tv_nsec / 1e6;
}

int main(int argc, char **argv) {
	size_t words = argc > 1 ? (size_t)atol(argv[1]) << 17 : 0;
	volatile uint64_t *memory = malloc(words * 8);
	uint64_t x = 1;
	signal(SIGUSR1, note), signal(SIGUSR2, note);
	for (size_t i = 0; i < words; i++) x ^= x << 13, x ^= x >> 7, memory[i] = x ^= x << 17;
	for (fclose(fopen("ready", "w"));; got = 0) {
		double gap = 0;
		for (double last = now(), t; !got; last = t, usleep(200))
			if ((t = now()) - last > gap) gap = t - last;
		for (size_t i = 0; got == SIGUSR1 && i < words; i += 100 * 512) memory[i]++;
		FILE *f = fopen("gap.new", "w");
		fprintf(f, "%f\n", gap), fclose(f), rename("gap.new", "gap");
	}
}
