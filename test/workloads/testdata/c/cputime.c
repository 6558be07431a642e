/*
 * cputime: reads its own CPU time in every possible way, in several threads. No value may go back,
 * and all must agree, on every node.
 */
#include "work.h"
#include <pthread.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/times.h>
#include <sys/wait.h>

static volatile sig_atomic_t virtuals, profs;
static volatile uint64_t sink;

static void on_virtual(int s) { (void)s; virtuals++; }
static void on_prof(int s) { (void)s; profs++; }

static void burn(int k)
{
	uint64_t h = 1;
	for (int i = 0; i < k * 1000; i++)
		h = mix(h, (uint64_t)i);
	sink += h;
}

static uint64_t of_rusage(int who)
{
	struct rusage r;
	CHECK(getrusage(who, &r) == 0);
	return ((uint64_t)r.ru_utime.tv_sec + (uint64_t)r.ru_stime.tv_sec) * 1000000000u + ((uint64_t)r.ru_utime.tv_usec + (uint64_t)r.ru_stime.tv_usec) * 1000;
}

static uint64_t of_self(void) { return of_rusage(RUSAGE_SELF); }
static uint64_t of_thread(void) { return of_rusage(RUSAGE_THREAD); }

static uint64_t of_times(void)
{
	struct tms t;
	CHECK(times(&t) != (clock_t)-1);
	return ((uint64_t)t.tms_utime + (uint64_t)t.tms_stime) * (1000000000u / (uint64_t)sysconf(_SC_CLK_TCK));
}

static uint64_t of_pid(void)
{
	clockid_t c;
	CHECK(clock_getcpuclockid(getpid(), &c) == 0);
	return clock_ns(c);
}

static uint64_t of_tid(void)
{
	clockid_t c;
	CHECK(pthread_getcpuclockid(pthread_self(), &c) == 0);
	return clock_ns(c);
}

/*
 * between checks that f returns a value between two readings of a clock, give or take slack. One of
 * several tries must succeed.
 */
static void between(const char *name, clockid_t clock, uint64_t (*f)(void), uint64_t slack)
{
	uint64_t a = 0, x = 0, b = 0;
	for (int i = 0; i < 6; i++) {
		a = clock_ns(clock);
		x = f();
		b = clock_ns(clock);
		if (a <= x + slack && x <= b + slack)
			return;
		nap(30000); /* time for a move */
	}
	bad("round %ld: %s says %llu between %llu and %llu ns", work_rounds, name, (unsigned long long)x, (unsigned long long)a, (unsigned long long)b);
}

/* All ways to read the CPU time of the process and of the calling thread. */
static uint64_t of_process_clock(void) { return clock_ns(CLOCK_PROCESS_CPUTIME_ID); }
static uint64_t of_thread_clock(void) { return clock_ns(CLOCK_THREAD_CPUTIME_ID); }
static uint64_t of_clock(void) { return (uint64_t)clock() * (1000000000u / CLOCKS_PER_SEC); }

static uint64_t of_user(void)
{
	struct rusage r;
	CHECK(getrusage(RUSAGE_SELF, &r) == 0);
	return (uint64_t)r.ru_utime.tv_sec * 1000000000u + (uint64_t)r.ru_utime.tv_usec * 1000;
}

static uint64_t of_system(void)
{
	struct rusage r;
	CHECK(getrusage(RUSAGE_SELF, &r) == 0);
	return (uint64_t)r.ru_stime.tv_sec * 1000000000u + (uint64_t)r.ru_stime.tv_usec * 1000;
}

/* of_stat returns field n of a stat in /proc, in ns. Even fields come by read, odd ones by pread. */
static uint64_t of_stat(const char *path, int n)
{
	char line[1024] = "";
	int fd = open(path, O_RDONLY);
	ssize_t got = n % 2 ? pread(fd, line, sizeof line - 1, 0) : read(fd, line, sizeof line - 1);
	CHECK(got > 0 && line[got - 1] == '\n' && close(fd) == 0);
	char *at = strrchr(line, ')');
	for (int i = 2; i < n; i++)
		at = strchr(at + 1, ' ');
	return strtoull(at, NULL, 10) * (1000000000u / (uint64_t)sysconf(_SC_CLK_TCK));
}

static uint64_t of_utime(void) { return of_stat("/proc/self/stat", 14); }
static uint64_t of_stime(void) { return of_stat("/proc/self/stat", 15); }
static uint64_t of_task(void) { return of_stat("/proc/thread-self/stat", 14); }
static uint64_t of_proc(void) { return of_utime() + of_stime(); }

static const struct {
	const char *name;
	uint64_t (*f)(void);
} ways[] = {
	{"getrusage", of_self}, {"user time", of_user}, {"system time", of_system}, {"getrusage of the thread", of_thread}, {"times", of_times},
	{"clock", of_clock}, {"the process's clock", of_process_clock}, {"the thread's clock", of_thread_clock},
	{"the clock of its number", of_pid}, {"the clock of its thread", of_tid},
	{"utime in /proc", of_utime}, {"stime in /proc", of_stime}, {"the thread's utime in /proc", of_task},
};

enum { WAYS = sizeof ways / sizeof *ways };

/* forward reads all values. None may be less than the last one that this thread got. */
static void forward(uint64_t last[WAYS])
{
	for (int i = 0; i < WAYS; i++) {
		uint64_t now = ways[i].f();
		if (now < last[i])
			bad("round %ld: %s went back from %llu to %llu ns", work_rounds, ways[i].name, (unsigned long long)last[i], (unsigned long long)now);
		last[i] = now;
	}
}

static volatile int ended;

static void *beside(void *arg)
{
	uint64_t last[WAYS] = {0};
	(void)arg;
	while (!ended) {
		burn(20);
		forward(last);
		nap(2000);
	}
	return NULL;
}

/* steps computes until a clock has advanced far enough, which must happen. */
static void steps(const char *name, clockid_t clock)
{
	uint64_t began = clock_ns(CLOCK_MONOTONIC), from = clock_ns(clock), now = from;
	while (now - from < 5000000) {
		burn(20);
		if ((now = clock_ns(clock)) < from)
			bad("round %ld: %s went from %llu back to %llu ns", work_rounds, name, (unsigned long long)from, (unsigned long long)now);
		if (clock_ns(CLOCK_MONOTONIC) - began > 20000000000u) {
			bad("round %ld: %s has counted %llu ns in 20 s of work", work_rounds, name, (unsigned long long)(now - from));
			return;
		}
	}
}

static uint64_t of_children(void) { return of_rusage(RUSAGE_CHILDREN); }

static uint64_t of_children_times(void)
{
	struct tms t;
	CHECK(times(&t) != (clock_t)-1);
	return ((uint64_t)t.tms_cutime + (uint64_t)t.tms_cstime) * (1000000000u / (uint64_t)sysconf(_SC_CLK_TCK));
}

/*
 * child waits for a child that works for 50 ms. The CPU time of all children must grow by as much.
 * times rounds down to ticks four times: user and system time, at home and away.
 */
static void child(void)
{
	uint64_t used = of_children(), ticks = of_children_times();
	pid_t pid = fork();
	CHECK(pid >= 0);
	if (pid == 0) {
		uint64_t from = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
		while (clock_ns(CLOCK_PROCESS_CPUTIME_ID) - from < 50000000)
			burn(20);
		_exit(0);
	}
	int st;
	while (waitpid(pid, &st, 0) < 0)
		CHECK(errno == EINTR);
	if (of_children() < used + 49000000)
		bad("round %ld: children have used %llu ns, and after one of 50 ms %llu ns", work_rounds, (unsigned long long)used, (unsigned long long)of_children());
	if (of_children_times() < ticks + 10000000)
		bad("round %ld: times says %llu ns of children, and after one of 50 ms %llu ns", work_rounds, (unsigned long long)ticks, (unsigned long long)of_children_times());
}

static void rings(const char *name, int which, volatile sig_atomic_t *count)
{
	uint64_t began = clock_ns(CLOCK_MONOTONIC);
	struct itimerval it = {{0, 3000}, {0, 3000}}, got, off = {{0, 0}, {0, 0}};
	int had = *count;
	CHECK(setitimer(which, &it, NULL) == 0);
	CHECK(getitimer(which, &got) == 0 && got.it_interval.tv_usec == 3000 + 0 * got.it_value.tv_usec);
	while (*count < had + 2) {
		burn(20);
		if (clock_ns(CLOCK_MONOTONIC) - began > 20000000000u) {
			bad("round %ld: %s did not ring in 20 s of work", work_rounds, name);
			break;
		}
	}
	CHECK(setitimer(which, &off, &got) == 0 && got.it_interval.tv_usec == 3000);
}

int main(int argc, char **argv)
{
	int stays = argc > 3; /* it forks only once, before it can be moved */
	if (stays)
		child();
	work_begin(argc, argv);
	struct sigaction sa = {.sa_handler = on_virtual, .sa_flags = SA_RESTART};
	sigaction(SIGVTALRM, &sa, NULL);
	sa.sa_handler = on_prof;
	sigaction(SIGPROF, &sa, NULL);
	uint64_t last[WAYS] = {0};
	pthread_t others[3];
	for (int i = 0; i < 3; i++)
		CHECK(pthread_create(&others[i], NULL, beside, NULL) == 0);
	while (work_more()) {
		for (int i = 0; i < 20; i++) {
			burn(50);
			forward(last);
		}
		/* microseconds; home may add its own CPU time for a guest to one count later than to the other */
		between("getrusage", CLOCK_PROCESS_CPUTIME_ID, of_self, 5000000);
		between("getrusage of the thread", CLOCK_THREAD_CPUTIME_ID, of_thread, 5000000);
		/* home's kernel and the host's each round user and system time down to ticks of 10 ms */
		between("times", CLOCK_PROCESS_CPUTIME_ID, of_times, 45000000);
		/* so does the sum of earlier hosts */
		between("/proc/self/stat", CLOCK_PROCESS_CPUTIME_ID, of_proc, 65000000);
		between("the clock of its number", CLOCK_PROCESS_CPUTIME_ID, of_pid, 5000000);
		between("the clock of its thread", CLOCK_THREAD_CPUTIME_ID, of_tid, 5000000);
		steps("the process's clock", CLOCK_PROCESS_CPUTIME_ID);
		steps("the thread's clock", CLOCK_THREAD_CPUTIME_ID);
		rings("ITIMER_VIRTUAL", ITIMER_VIRTUAL, &virtuals);
		rings("ITIMER_PROF", ITIMER_PROF, &profs);
		if (!stays)
			child();
		struct timespec res;
		CHECK(clock_getres(CLOCK_PROCESS_CPUTIME_ID, &res) == 0 && res.tv_sec == 0);
	}
	ended = 1;
	for (int i = 0; i < 3; i++)
		CHECK(pthread_join(others[i], NULL) == 0);
	return work_end();
}
