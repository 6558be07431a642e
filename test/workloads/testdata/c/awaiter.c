/* Waits in sigtimedwait for signals that its child queues at random times, until the file "enough"
 * exists. Each wait must return the next signal. It speaks like names.c, without requests. */
#define _GNU_SOURCE
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { BURST = 8 };

/* send queues a burst of signals for each byte that it reads from orders. */
static void send(pid_t to, int orders)
{
	char c;
	while (read(orders, &c, 1) == 1) {
		usleep(rand() % 3000);
		for (int i = 0; i < BURST; i++) {
			sigqueue(to, SIGRTMIN, (union sigval){.sival_int = i});
			if (rand() % 3 == 0)
				usleep(rand() % 500);
		}
	}
	_exit(0);
}

int main(void)
{
	pid_t self = getpid();
	sigset_t set;
	siginfo_t si = {0};
	int orders[2], ok = 1;
	sigemptyset(&set);
	sigaddset(&set, SIGRTMIN);
	sigprocmask(SIG_BLOCK, &set, 0);
	if (pipe(orders) != 0)
		return 2;
	if (fork() == 0) {
		close(orders[1]);
		send(self, orders[0]);
	}
	dprintf(1, "pid %d\n", self);
	while (access("enough", F_OK) != 0 && write(orders[1], "o", 1) == 1)
		for (int i = 0; i < BURST; i += ok) {
			int got = sigtimedwait(&set, &si, &(struct timespec){60, 0});
			if (!(ok = got == SIGRTMIN) || si.si_value.sival_int != i)
				printf("bad: wait %d returns %d, errno %d, value %d\n", i, got, errno, si.si_value.sival_int);
		}
	printf("done\n");
	return 0;
}
