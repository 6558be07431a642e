/* ticker: blocks the signal of a periodic POSIX timer, and takes it in the way that a request names. */
#include "work.h"
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>

enum { PERIOD = 500000 }; /* ns; shorter than a freeze */
static atomic_long expiries;
static sigset_t tick, none;
static char way[32];
static uint64_t began;
static pthread_barrier_t armed;

static void count(int sig WORK_UNUSED, siginfo_t *si, void *context WORK_UNUSED)
{
	expiries += 1 + si->si_overrun;
}

static long due(void)
{
	return (long)((clock_ns(CLOCK_MONOTONIC) - began) / PERIOD);
}

static void *take(void *nothing)
{
	struct sigevent e = {.sigev_signo = SIGRTMIN, .sigev_notify = strcmp(way, "thread") ? SIGEV_SIGNAL : SIGEV_THREAD_ID};
	int timer;
	siginfo_t si;
	e._sigev_un._tid = (pid_t)syscall(SYS_gettid);
	CHECK(syscall(SYS_timer_create, CLOCK_MONOTONIC, &e, &timer) == 0);
	began = clock_ns(CLOCK_MONOTONIC);
	CHECK(syscall(SYS_timer_settime, timer, 0, &(struct itimerspec){{0, PERIOD}, {0, PERIOD}}, NULL) == 0);
	for (sigset_t pending = none; !sigismember(&pending, SIGRTMIN); sigpending(&pending))
		nap(100);
	pthread_barrier_wait(&armed);
	for (;;)
		if (!strcmp(way, "never"))
			pause();
		else if (!strcmp(way, "suspend"))
			sigsuspend(&none);
		else if (sigwaitinfo(&tick, &si) > 0)
			count(0, &si, NULL);
	return nothing;
}

int main(void)
{
	pthread_t taker;
	sigaddset(&tick, SIGRTMIN);
	sigprocmask(SIG_BLOCK, &tick, NULL);
	sigaction(SIGRTMIN, &(struct sigaction){.sa_sigaction = count, .sa_flags = SA_SIGINFO}, NULL);
	pthread_barrier_init(&armed, NULL, 2);
	dup2(1, 2);
	setlinebuf(stdout);
	printf("pid %d\n", getpid());
	if (scanf("%31s", way) != 1 || pthread_create(&taker, NULL, take, NULL))
		return 1;
	pthread_barrier_wait(&armed);
	/* Each further request waits until the count has reached the present. It must never be ahead. */
	for (char word[32]; puts("done"), scanf("%31s", word) == 1;) {
		long got, want = due();
		alarm(60);
		while ((got = expiries) < want)
			nap(1000);
		CHECK(got <= due());
	}
	return 0;
}
