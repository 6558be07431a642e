/* backlog: queues numbered real-time signals for itself while it blocks them, and takes them later.
 * Requests: "process N" and "thread N" queue N signals. "take" takes all, and checks their order.
 * "pause" waits for ever. */
#include "work.h"
#include <pthread.h>
#include <signal.h>

enum { PROCESS, THREAD };
static int sent[2];

static void queue(int whom, int n)
{
	while (n-- > 0) {
		union sigval number = {.sival_int = sent[whom]++};
		if (whom == THREAD)
			CHECK(pthread_sigqueue(pthread_self(), SIGRTMIN + whom, number) == 0);
		else
			CHECK(sigqueue(getpid(), SIGRTMIN + whom, number) == 0);
	}
}

static void take(int whom)
{
	int taken = 0;
	siginfo_t si;
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, SIGRTMIN + whom);
	while (sigtimedwait(&set, &si, &(struct timespec){0, 0}) > 0)
		CHECK(si.si_value.sival_int == taken++);
	CHECK(taken == sent[whom]);
	sent[whom] = 0;
}

int main(void)
{
	sigset_t both;
	sigemptyset(&both);
	sigaddset(&both, SIGRTMIN + PROCESS);
	sigaddset(&both, SIGRTMIN + THREAD);
	sigprocmask(SIG_BLOCK, &both, NULL);
	dup2(1, 2);
	setlinebuf(stdout);
	printf("pid %d\n", getpid());
	for (char word[32]; scanf("%31s", word) == 1; puts("done")) {
		int n;
		if (!strcmp(word, "take")) {
			take(PROCESS);
			take(THREAD);
		} else if (!strcmp(word, "pause")) {
			pause();
		} else {
			CHECK(scanf("%d", &n) == 1);
			queue(strcmp(word, "thread") ? PROCESS : THREAD, n);
		}
	}
	return 0;
}
