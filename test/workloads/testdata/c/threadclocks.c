/*
 * threadclocks: has more threads than the end of a vDSO has room for. The CPU time of none may go back.
 */
#include "work.h"
#include <pthread.h>
#include <stdatomic.h>

enum { THREADS = 64 };

static atomic_int ended;

static void *watch(void *arg)
{
	uint64_t last = 0;
	volatile uint64_t h = 1;
	(void)arg;
	while (!ended) {
		for (int i = 0; i < 20000; i++)
			h = mix(h, i);
		uint64_t now = clock_ns(CLOCK_THREAD_CPUTIME_ID);
		if (now < last)
			bad("a thread's clock went back from %llu to %llu ns", (unsigned long long)last, (unsigned long long)now);
		last = now;
		nap(30000);
	}
	return NULL;
}

int main(int argc, char **argv)
{
	pthread_t threads[THREADS];
	work_begin(argc, argv);
	for (int i = 0; i < THREADS; i++)
		CHECK(pthread_create(&threads[i], NULL, watch, NULL) == 0);
	while (work_more())
		nap(100000);
	ended = 1;
	for (int i = 0; i < THREADS; i++)
		CHECK(pthread_join(threads[i], NULL) == 0);
	return work_end();
}
