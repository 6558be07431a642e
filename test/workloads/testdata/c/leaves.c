/*
 * leaves: a program of many threads that ends as soon as it is home again. The agent there is still
 * releasing its other threads then.
 */
#include "work.h"
#include <pthread.h>

static void *waiter(void *arg)
{
	for (;;)
		pause();
	return arg;
}

int main(int argc, char **argv)
{
	pthread_t t;
	work_begin(argc, argv);
	for (int i = 0; i < 60; i++)
		CHECK(pthread_create(&t, NULL, waiter, NULL) == 0);
	while (work_more())
		for (volatile int i = 0; i < 1000000; i++)
			;
	dprintf(2, "end %d after %ld rounds\n", getpid(), work_rounds);
	syscall(SYS_mbind, NULL, 0, 0, NULL, 0, 0); /* brings it home */
	syscall(SYS_exit_group, work_bad ? 1 : 7);
	return 1;
}
