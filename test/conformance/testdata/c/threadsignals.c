/*
 * Group 3: signals for a single thread, and SIGTRAP. timer_create(2), sigevent(7), tgkill(2),
 * pthread_kill(3), pthread_sigqueue(3).
 */
#include "case.h"
#include <sched.h>
#include <sys/resource.h>
#include <sys/time.h>

static volatile int ticks;
static void tick(union sigval v) { __sync_fetch_and_add(&ticks, v.sival_int); }

/*
 * A timer with SIGEV_THREAD: the C library has a helper thread for it, which the kernel notifies by
 * a signal.
 */
CASE(timer_runs_a_function_in_a_thread)
{
	struct sigevent e = {.sigev_notify = SIGEV_THREAD, .sigev_notify_function = tick, .sigev_value.sival_int = 1};
	struct itimerspec ts = {{0, 20000000}, {0, 20000000}};
	timer_t t;
	ticks = 0;
	OK(timer_create(CLOCK_MONOTONIC, &e, &t));
	OK(timer_settime(t, 0, &ts, NULL));
	for (int64_t until = MONO + 15000; ticks < 5 && MONO < until;)
		nap(5);
	IS(ticks >= 5, "%d ticks", ticks);
	OK(timer_delete(t));
	nap(60); /* the last function may still run */
}

enum { WORKERS = 2 };
static struct worker {
	pthread_t thread;
	volatile pid_t tid;
	volatile int came, strange;
	volatile int values[64];
} workers[WORKERS];
static volatile int over;

static void counts(MAYBE int sig, siginfo_t *si, MAYBE void *uc)
{
	pid_t tid = gettid_();
	for (int i = 0; i < WORKERS; i++)
		if (workers[i].tid == tid) {
			workers[i].values[workers[i].came++ & 63] = si->si_value.sival_int;
			return;
		}
	workers[0].strange++; /* the signal was sent to another thread */
}

static void *works(void *w)
{
	((struct worker *)w)->tid = gettid_();
	while (!over)
		nap(1);
	return NULL;
}

/* begin_workers starts threads that handle sig, as the first thread does. */
static void begin_workers(int sig)
{
	struct sigaction a = {.sa_sigaction = counts, .sa_flags = SA_SIGINFO | SA_RESTART};
	OK(sigaction(sig, &a, NULL));
	over = 0;
	memset(workers, 0, sizeof workers);
	for (int i = 0; i < WORKERS; i++)
		EQ(pthread_create(&workers[i].thread, NULL, works, &workers[i]), 0);
	for (int i = 0; i < WORKERS; i++)
		while (workers[i].tid == 0)
			nap(1);
}

static void end_workers(int sig)
{
	over = 1;
	for (int i = 0; i < WORKERS; i++)
		EQ(pthread_join(workers[i].thread, NULL), 0);
	EQ(workers[0].strange, 0);
	signal(sig, SIG_DFL);
}

static void await_count(int line, int i, int due)
{
	for (int64_t until = MONO + 15000; workers[i].came < due && MONO < until;)
		nap(1);
	if (workers[i].came != due)
		fail(line, "thread %d got %d signals, due are %d", i, workers[i].came, due);
}

CASE(timer_signals_one_thread)
{
	int sig = SIGRTMIN + 6;
	begin_workers(sig);
	for (int i = 0; i < WORKERS; i++) {
		struct sigevent e = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = sig, .sigev_value.sival_int = 70 + i};
		struct itimerspec ts = {{0, 0}, {0, 10000000}};
		timer_t t;
		e._sigev_un._tid = workers[i].tid;
		OK(timer_create(CLOCK_MONOTONIC, &e, &t));
		for (int k = 1; k <= 4; k++) {
			OK(timer_settime(t, 0, &ts, NULL));
			await_count(__LINE__, i, k);
			EQ(workers[i].values[k - 1], 70 + i);
		}
		OK(timer_delete(t));
	}
	end_workers(sig);
}

/* A timer has at most one pending signal, however late it is taken (timer_getoverrun(2)). */
CASE(a_timer_that_is_not_heard_signals_once)
{
	int sig = SIGRTMIN + 6, n = 0;
	struct sigevent e = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = sig};
	struct itimerspec ts = {{0, 4000000}, {0, 4000000}}, none = {{0, 0}, {0, 0}};
	struct timespec at_once = {0, 0};
	sigset_t set = set_of(sig, 0);
	timer_t t;
	e._sigev_un._tid = gettid_();
	block(sig, 0);
	OK(timer_create(CLOCK_MONOTONIC, &e, &t));
	OK(timer_settime(t, 0, &ts, NULL));
	nap(400);
	OK(timer_settime(t, 0, &none, NULL));
	while (sigtimedwait(&set, NULL, &at_once) == sig)
		n++;
	IS(n <= 6, "%d signals pended", n); /* a move may add one */
	OK(timer_delete(t));
	unblock(sig, 0);
}

CASE(signals_for_a_thread_come_all_and_in_order)
{
	int sig = SIGRTMIN + 7, each = 20;
	begin_workers(sig);
	for (int n = 0; n < each; n++)
		for (int i = 0; i < WORKERS; i++)
			EQ(pthread_sigqueue(workers[i].thread, sig, (union sigval){.sival_int = 100 * i + n}), 0);
	for (int i = 0; i < WORKERS; i++) {
		await_count(__LINE__, i, each);
		for (int n = 0; n < each; n++)
			EQ(workers[i].values[n], 100 * i + n);
		EQ(pthread_kill(workers[i].thread, sig), 0);
		await_count(__LINE__, i, each + 1);
	}
	end_workers(sig);
}

static void *computes(void *w)
{
	volatile double x = 1;
	((struct worker *)w)->tid = gettid_();
	while (!over)
		x = x * 1.0000001;
	return NULL;
}

/* Even a flood of signals must not keep a thread from making system calls. */
CASE(calls_return_in_a_flood_of_signals)
{
	int sig = SIGRTMIN + 9, n = 0;
	struct sigevent e = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = sig};
	struct itimerspec ts = {{0, 1000000}, {0, 1000000}};
	struct sigaction a = {.sa_sigaction = counts, .sa_flags = SA_SIGINFO | SA_RESTART};
	timer_t t[WORKERS];
	OK(sigaction(sig, &a, NULL));
	over = 0;
	memset(workers, 0, sizeof workers);
	for (int i = 0; i < WORKERS; i++) {
		EQ(pthread_create(&workers[i].thread, NULL, computes, &workers[i]), 0);
		while (workers[i].tid == 0)
			nap(1);
		e._sigev_un._tid = workers[i].tid;
		OK(timer_create(CLOCK_MONOTONIC, &e, &t[i]));
		OK(timer_settime(t[i], 0, &ts, NULL));
	}
	for (int64_t until = MONO + 300; MONO < until || n < 5; n++) {
		EQ(access("/", F_OK), 0);
		for (int i = 0; i < WORKERS; i++)
			EQ(pthread_kill(workers[i].thread, sig), 0);
	}
	for (int i = 0; i < WORKERS; i++) {
		OK(timer_delete(t[i]));
		for (int64_t until = MONO + 15000; workers[i].came == 0 && MONO < until;)
			nap(1);
		IS(workers[i].came > 0);
	}
	end_workers(sig);
}

CASE(threads_end_while_signals_come)
{
	int sig = SIGRTMIN + 8;
	for (int round = 0; round < 3; round++) {
		begin_workers(sig);
		over = 1;
		for (int n = 0; n < 30; n++)
			for (int i = 0; i < WORKERS; i++) {
				int r = (int)syscall(SYS_tgkill, me, workers[i].tid, sig);
				IS(r == 0 || errno == ESRCH, "errno %d", errno);
			}
		end_workers(sig);
	}
}

/* SIGTRAP must work like any signal, although a tracer uses it, too. */
CASE(sigtrap_runs_its_handler)
{
	caught(SIGTRAP, 0);
	for (int i = 0; i < 20; i++) {
		seen = 0;
		OK(kill(me, SIGTRAP));
		EQ(seen, SIGTRAP);
		EQ(seen_info.si_code, SI_USER);
		EQ(seen_info.si_pid, me);
		seen = 0;
		EQ(raise(SIGTRAP), 0);
		EQ(seen, SIGTRAP);
		EQ(seen_info.si_code, SI_TKILL);
	}
	seen = 0;
	ask_friend(WISH_KILL, wait_ms() / 2, SIGTRAP, 0, -1);
	for (int64_t until = MONO + 15000; seen == 0 && MONO < until;)
		nap(1);
	EQ(seen, SIGTRAP);
	EQ(seen_info.si_pid, friend_pid);
	signal(SIGTRAP, SIG_DFL);
}

CASE(sigtrap_that_is_blocked_pends)
{
	siginfo_t si;
	sigset_t set = set_of(SIGTRAP, 0), pending;
	caught(SIGTRAP, 0);
	block(SIGTRAP, 0);
	OK(kill(me, SIGTRAP));
	nap(wait_ms());
	EQ(seen, 0);
	OK(sigpending(&pending));
	EQ(sigismember(&pending, SIGTRAP), 1);
	EQ(sigwaitinfo(&set, &si), SIGTRAP);
	EQ(si.si_code, SI_USER);
	OK(sigpending(&pending));
	EQ(sigismember(&pending, SIGTRAP), 0);
	OK(kill(me, SIGTRAP));
	nap(wait_ms());
	unblock(SIGTRAP, 0);
	EQ(seen, SIGTRAP);
	signal(SIGTRAP, SIG_DFL);
}

CASE(sigtrap_that_is_ignored_stays_so)
{
	struct sigaction a;
	signal(SIGTRAP, SIG_IGN);
	for (int i = 0; i < 5; i++) {
		OK(kill(me, SIGTRAP));
		ask_friend(WISH_KILL, 1, SIGTRAP, 0, -1);
		nap(wait_ms() / 4);
		OK(sigaction(SIGTRAP, NULL, &a));
		IS(a.sa_handler == SIG_IGN);
	}
	ask_friend(WISH_CLOSE, 0, 0, 0, -1); /* when the friend answers this, it has sent the last signal */
	signal(SIGTRAP, SIG_DFL);
}

CASE(sigtrap_of_a_timer)
{
	struct sigevent e = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGTRAP, .sigev_value.sival_int = 5};
	struct itimerspec ts = {{0, 0}, {0, 5000000}};
	timer_t t;
	caught(SIGTRAP, 0);
	OK(timer_create(CLOCK_MONOTONIC, &e, &t));
	for (int i = 0; i < 5; i++) {
		seen = 0;
		OK(timer_settime(t, 0, &ts, NULL));
		for (int64_t until = MONO + 15000; seen == 0 && MONO < until;)
			nap(1);
		EQ(seen, SIGTRAP);
		EQ(seen_info.si_code, SI_TIMER);
		EQ(seen_info.si_value.sival_int, 5);
	}
	OK(timer_delete(t));
	signal(SIGTRAP, SIG_DFL);
}

CASE(sigtrap_ends_a_process)
{
	pid_t p = forked();
	if (p == 0) {
		struct rlimit none = {0, 0};
		OK(setrlimit(RLIMIT_CORE, &none));
		OK(kill(getpid(), SIGTRAP));
		_exit(0);
	}
	DIES(p, SIGTRAP);
}

/* The ways in which a process can send a signal to itself as a whole. */
enum way { BY_PID, BY_GROUP, BY_GROUP_ID, BY_PIDFD };

static void to_itself(enum way way, int sig)
{
	if (way != BY_PIDFD) {
		OK(kill(way == BY_PID ? getpid() : way == BY_GROUP ? 0 : -getpid(), sig));
		return;
	}
	int fd = (int)OK(syscall(SYS_pidfd_open, getpid(), 0));
	OK(syscall(SYS_pidfd_send_signal, fd, sig, NULL, 0));
	OK(close(fd));
}

/* The signal is pending, or its handler has run, when the call that sends it returns. */
static void *signals_itself(void *way)
{
	sigset_t set = set_of(SIGUSR1, 0), pending;
	for (int i = 0; i < 10; i++) {
		seen = 0;
		unblock(SIGUSR1, 0);
		to_itself(*(enum way *)way, SIGUSR1);
		EQ(seen, SIGUSR1);
		block(SIGUSR1, 0);
		to_itself(*(enum way *)way, SIGUSR1);
		OK(sigpending(&pending));
		EQ(sigismember(&pending, SIGUSR1), 1);
		EQ(sigwaitinfo(&set, NULL), SIGUSR1);
	}
	return NULL;
}

static void *waits_for_ever(MAYBE void *unused)
{
	for (;;)
		pause();
}

/* among_threads runs signals_itself in a new process group. All other threads block the signal. */
static void among_threads(enum way way, int in_first)
{
	pid_t p = forked();
	if (p == 0) {
		pthread_t t;
		OK(setpgid(0, 0));
		caught(SIGUSR1, 0);
		block(SIGUSR1, 0);
		EQ(pthread_create(&t, NULL, in_first ? waits_for_ever : signals_itself, &way), 0);
		if (in_first)
			signals_itself(&way);
		else
			EQ(pthread_join(t, NULL), 0);
		_exit(0);
	}
	EXITS(p, 0);
}

CASE(own_signal_of_the_first_thread_is_prompt)
{
	for (enum way way = BY_PID; way <= BY_PIDFD; way++)
		among_threads(way, 1);
}

CASE(own_signal_of_another_thread_is_prompt)
{
	for (enum way way = BY_PID; way <= BY_PIDFD; way++)
		among_threads(way, 0);
}

static volatile int prods, prodded_wrongly;

static void prodded(MAYBE int sig, siginfo_t *si, MAYBE void *uc)
{
	prodded_wrongly += si->si_pid != getpid() || (si->si_code != SI_TKILL && si->si_value.sival_int != prods);
	prods++;
}

static void *asks(void *failures)
{
	while (!over)
		*(int *)failures += syscall(SYS_getpgid, 0) < 0;
	return NULL;
}

/* Only a call that waits can end with EINTR (signal(7)). */
CASE(a_signal_of_a_thread_ends_no_quick_call)
{
	struct sigaction a = {.sa_sigaction = prodded, .sa_flags = SA_SIGINFO};
	pthread_t t;
	int failures = 0;
	over = prods = prodded_wrongly = 0;
	OK(sigaction(SIGUSR1, &a, NULL));
	EQ(pthread_create(&t, NULL, asks, &failures), 0);
	for (int i = 0; i < 200; i++) {
		EQ(i % 2 ? pthread_kill(t, SIGUSR1) : pthread_sigqueue(t, SIGUSR1, (union sigval){.sival_int = i}), 0);
		for (int64_t until = MONO + 15000; prods == i && MONO < until;)
			sched_yield();
	}
	over = 1;
	EQ(pthread_join(t, NULL), 0);
	EQ(failures, 0);
	EQ(prods, 200);
	EQ(prodded_wrongly, 0);
	signal(SIGUSR1, SIG_DFL);
}

static void counted(MAYBE int sig) { __sync_fetch_and_add(&prods, 1); }

/* The same for signals to the whole process, which the first thread takes, and then blocks. */
CASE(a_signal_for_the_process_ends_no_quick_call)
{
	struct sigaction a = {.sa_handler = counted};
	struct itimerval often = {{0, 20000}, {0, 20000}}, never = {{0, 0}, {0, 0}};
	pthread_t t[2];
	int failures[2] = {0, 0};
	over = prods = 0;
	OK(sigaction(SIGALRM, &a, NULL));
	for (int i = 0; i < 2; i++)
		EQ(pthread_create(&t[i], NULL, asks, &failures[i]), 0);
	OK(setitimer(ITIMER_REAL, &often, NULL));
	for (int due = 30; due <= 60; due += 30) {
		while (prods < due)
			;
		block(SIGALRM, 0);
	}
	over = 1;
	for (int i = 0; i < 2; i++)
		EQ(pthread_join(t[i], NULL), 0);
	OK(setitimer(ITIMER_REAL, &never, NULL));
	signal(SIGALRM, SIG_IGN); /* drops a pending one */
	unblock(SIGALRM, 0);
	EQ(failures[0] + failures[1], 0);
}

static volatile int prods_sent;

static void *prods_first_thread(MAYBE void *unused)
{
	while (!over) {
		syscall(SYS_tgkill, me, me, SIGUSR1);
		prods_sent++;
		while (prods < prods_sent && !over)
			sched_yield();
		nap(1);
	}
	return NULL;
}

/* A signal that was sent during action is handled by the end of the next call. */
static void prod_during(void (*action)(void))
{
	struct sigaction a = {.sa_handler = counted};
	pthread_t sender;
	int late = 0;
	over = prods = prods_sent = 0;
	OK(sigaction(SIGUSR1, &a, NULL));
	EQ(pthread_create(&sender, NULL, prods_first_thread, NULL), 0);
	while (prods_sent < 40) {
		action();
		int due = prods_sent;
		unblock(SIGUSR1, 0);
		late += prods < due;
	}
	over = 1;
	EQ(pthread_join(sender, NULL), 0);
	unblock(SIGUSR1, 0);
	EQ(late, 0);
	EQ(prods, prods_sent);
	signal(SIGUSR1, SIG_DFL);
}

static pthread_t brief;

static void *ends_at_once(void *result) { return result; }

static void replace_brief(void)
{
	EQ(pthread_join(brief, NULL), 0);
	EQ(pthread_create(&brief, NULL, ends_at_once, NULL), 0);
}

CASE(a_signal_overtakes_clone)
{
	EQ(pthread_create(&brief, NULL, ends_at_once, NULL), 0);
	prod_during(replace_brief);
	EQ(pthread_join(brief, NULL), 0);
}

static void change_action(void)
{
	signal(SIGUSR2, SIG_IGN);
	signal(SIGUSR2, SIG_DFL);
}

CASE(a_signal_overtakes_sigaction)
{
	prod_during(change_action);
}
