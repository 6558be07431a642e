/*
 * elder: a parent that stays at home checks the CPU time of its children. Four children compute,
 * one after the other, until the file awayN exists, and then for another second of CPU time. They
 * end when the file endN exists. The last two do not compute themselves, but wait for their own
 * child. No count may go back, and after the end of each child all its CPU time must be there.
 */
#include "work.h"
#include <sys/resource.h>
#include <sys/times.h>

enum { TICK = 10000 }; /* µs */

static int64_t micros(const struct rusage *u)
{
	return (u->ru_utime.tv_sec + u->ru_stime.tv_sec) * 1000000 + u->ru_utime.tv_usec + u->ru_stime.tv_usec;
}

static int64_t used(int who)
{
	struct rusage u;
	CHECK(getrusage(who, &u) == 0);
	return micros(&u);
}

static int there(const char *name, int n)
{
	char path[32];
	snprintf(path, sizeof path, "%s%d", name, n);
	return access(path, F_OK) == 0;
}

static void compute(int n)
{
	volatile uint64_t x = 1;
	int64_t end = 0;
	dprintf(2, "child%d %d\n", n, getpid());
	while (end == 0 || used(RUSAGE_SELF) < end) {
		for (int i = 0; i < 1000000; i++)
			x = x * 48271 % 2147483647;
		if (end == 0 && there("away", n))
			end = used(RUSAGE_SELF) + 1000000;
	}
	dprintf(2, "done%d 1\n", n);
	while (!there("end", n))
		nap(10000);
}

int main(int argc, char **argv)
{
	int64_t seen = 0, ticks = 0;
	work_begin(argc, argv);
	for (int n = 1; n <= 4; n++) {
		int64_t own = 0, before = used(RUSAGE_CHILDREN);
		int p[2], st;
		struct rusage u;
		pid_t child, got;
		CHECK(pipe(p) == 0);
		if ((child = fork()) == 0) {
			if (n < 3) {
				compute(n);
			} else if (fork() == 0) {
				compute(n);
				_exit(work_bad != 0);
			} else {
				CHECK(wait(&st) > 0 && st == 0);
			}
			own = used(RUSAGE_SELF) + used(RUSAGE_CHILDREN);
			CHECK(write(p[1], &own, sizeof own) == sizeof own);
			_exit(work_bad != 0);
		}
		do {
			struct tms t;
			int64_t now = used(RUSAGE_CHILDREN);
			CHECK(times(&t) != -1);
			if (now < seen || t.tms_cutime + t.tms_cstime < ticks)
				bad("child %d: from %lld us and %lld ticks back to %lld and %lld", n, (long long)seen, (long long)ticks, (long long)now, (long long)(t.tms_cutime + t.tms_cstime));
			seen = now;
			ticks = t.tms_cutime + t.tms_cstime;
			nap(5000);
			got = wait4(child, &st, n == 1 ? 0 : WNOHANG, &u); /* it gets its page while it waits */
		} while (got == 0);
		CHECK(got == child && st == 0 && read(p[0], &own, sizeof own) == sizeof own);
		int64_t told = micros(&u), all = used(RUSAGE_CHILDREN) - before;
		dprintf(2, "ended%d 1: has used %lld us, wait4 says %lld, getrusage %lld\n", n, (long long)own, (long long)told, (long long)all);
		CHECK(own >= 1000000 && told >= own - TICK && told < own + 500000);
		CHECK(all >= told - TICK && all <= told + TICK);
	}
	struct tms t;
	CHECK(times(&t) != -1 && (t.tms_cutime + t.tms_cstime) * TICK >= used(RUSAGE_CHILDREN) - 8 * TICK);
	return work_bad != 0;
}
