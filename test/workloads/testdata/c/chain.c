/*
 * chain [LINES]: prints numbered lines. Each has a hash of all earlier steps, which read and write
 * 512 KiB. Without LINES it prints ten lines a second until SIGTERM. With LINES it prints the same
 * lines at once. SIGUSR1 makes two more threads compute, until SIGUSR2 makes it fill 16 MiB
 * more. Neither changes the output.
 */
#include "work.h"
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>

enum { WORDS = 1 << 16, MORE = 16 << 20 };

static uint64_t words[WORDS];
static unsigned char more[MORE];
static volatile sig_atomic_t over, grow;
static sem_t busy;

static void on_signal(int sig)
{
	if (sig == SIGUSR1) {
		sem_post(&busy);
		sem_post(&busy);
	}
	grow |= sig == SIGUSR2;
	over |= sig == SIGTERM;
}

static void *spin(void *arg)
{
	while (sem_wait(&busy) != 0)
		;
	while (!over && !grow)
		;
	return arg;
}

int main(int argc, char **argv)
{
	long lines = argc > 1 ? atol(argv[1]) : -1;
	struct sigaction sa = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
	uint64_t h = 1;
	size_t filled = 0;
	pthread_t t;
	sem_init(&busy, 0, 0);
	sigaction(SIGUSR1, &sa, NULL);
	sigaction(SIGUSR2, &sa, NULL);
	sigaction(SIGTERM, &sa, NULL);
	for (int i = 0; i < 2; i++)
		CHECK(pthread_create(&t, NULL, spin, NULL) == 0);
	dprintf(2, "pid %d\n", getpid());
	for (long n = 0; n != lines && !over; n++) {
		char line[64];
		for (int i = 0; i < 32; i++) {
			uint64_t *w = &words[h % WORDS];
			*w = h = mix(h, *w + (uint64_t)n);
		}
		for (; grow && filled < MORE; filled += 4096)
			more[filled] = 1;
		CHECK(write_all(1, line, (size_t)sprintf(line, "%ld %016llx\n", n, (unsigned long long)h)) == 0);
		if (lines < 0)
			nap(100000);
	}
	for (size_t i = 0; i < filled; i += 4096)
		CHECK(more[i] == 1);
	return work_bad != 0;
}
