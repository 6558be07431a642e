/* Reads the clock until the file argv[2] exists. Then it says whether its signals and registers are
 * as before. argv[1] is its action for SIGTRAP: default, ignore or catch. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static volatile int traps;

static void caught(int sig) { traps++; }

int main(int argc, char **argv) {
	struct sigaction before = {.sa_handler = SIG_DFL}, after;
	sigset_t mask;
	if (!strcmp(argv[1], "ignore")) before.sa_handler = SIG_IGN;
	if (!strcmp(argv[1], "catch")) before.sa_handler = caught;
	sigaction(SIGTRAP, &before, NULL);
	sigemptyset(&mask);
	sigaddset(&mask, SIGUSR1);
	sigprocmask(SIG_SETMASK, &mask, NULL);
	puts("ready");
	fflush(stdout);
	long long last = 0;
	while (access(argv[2], F_OK)) {
		for (int i = 0; i < 10000; i++) {
			struct timespec t;
			if (clock_gettime(CLOCK_MONOTONIC, &t)) return 2;
			long long now = t.tv_sec * 1000000000LL + t.tv_nsec;
			if (now < last) return 3;
			last = now;
		}
	}
	sigaction(SIGTRAP, NULL, &after);
	sigprocmask(SIG_SETMASK, NULL, &mask);
	if (after.sa_handler != before.sa_handler) puts("another action");
	else if (!sigismember(&mask, SIGUSR1) || sigismember(&mask, SIGUSR2)) puts("another mask");
	else if (traps) puts("a trap");
	else puts("same");
	return 0;
}
