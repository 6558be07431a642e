/* backlog: queues numbered real-time signals for itself while it blocks them, and takes them later.
 * Requests: "process N" and "thread N" queue N signals. "take" takes all, and checks their order.
 * "pause" waits for ever. "sender N" creates a child, which queues N signals during the request "flood". */
#include "work.h"
#include <poll.h>
#include <pthread.h>
#include <signal.h>

enum { PROCESS, THREAD };
static int sent[2];
static volatile int taken[2], sender_ended;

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

static void on_signal(int sig, siginfo_t *si, void *context)
{
	(void)context;
	if (sig == SIGCHLD)
		sender_ended = 1;
	else
		CHECK(si->si_value.sival_int == taken[PROCESS]++);
}

/* sender returns the descriptor that starts the child. */
static int sender(int n)
{
	int start[2];
	struct sigaction action = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART};
	CHECK(pipe(start) == 0 && sigaction(SIGCHLD, &action, NULL) == 0 && sigaction(SIGRTMIN + PROCESS, &action, NULL) == 0);
	if (fork() == 0) {
		CHECK(close(start[1]) == 0 && read(start[0], &(char){0}, 1) == 1);
		usleep(300000);
		for (int i = 0; i < n; i++)
			CHECK(sigqueue(getppid(), SIGRTMIN + PROCESS, (union sigval){.sival_int = i}) == 0);
		_exit(0);
	}
	sent[PROCESS] = n;
	return start[1];
}

/* flood blocks the signals after its last call at home, so that a shadow passes them on. */
static void flood(int start, const sigset_t *both)
{
	sigprocmask(SIG_UNBLOCK, both, NULL);
	CHECK(write(start, "", 1) == 1 && poll(NULL, 0, 50) <= 0);
	sigprocmask(SIG_BLOCK, both, NULL);
	while (!sender_ended)
		;
}

static void take(int whom)
{
	siginfo_t si;
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, SIGRTMIN + whom);
	while (sigtimedwait(&set, &si, &(struct timespec){0, 0}) > 0)
		CHECK(si.si_value.sival_int == taken[whom]++);
	CHECK(taken[whom] == sent[whom]);
	sent[whom] = taken[whom] = 0;
}

int main(void)
{
	int start = -1;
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
		} else if (!strcmp(word, "sender")) {
			CHECK(scanf("%d", &n) == 1);
			start = sender(n);
		} else if (!strcmp(word, "flood")) {
			flood(start, &both);
		} else {
			CHECK(scanf("%d", &n) == 1);
			queue(strcmp(word, "thread") ? PROCESS : THREAD, n);
		}
	}
	return 0;
}
