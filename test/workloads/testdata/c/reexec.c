/*
 * reexec STOPFILE [GENERATION]: starts some threads and executes itself again, until STOPFILE exists.
 * The first thread and the last one take turns in calling execve. At the end it prints "good".
 */
#include "work.h"
#include <pthread.h>
#include <signal.h>

static char **args;
static long generation;

static void *idle(void *arg)
{
	for (;;)
		pause();
	return arg;
}

static void *again(void *arg)
{
	char next[24];
	snprintf(next, sizeof next, "%ld", generation + 1);
	nap(generation * 7919 % 30000);
	if (signal(SIGSEGV, SIG_DFL) != _exit)
		dprintf(1, "the handler of SIGSEGV is lost\n");
	execlp(args[0], args[0], args[1], next, NULL);
	perror("execve");
	exit(1);
	return arg;
}

int main(int argc, char **argv)
{
	pthread_t t;
	signal(SIGSEGV, _exit);
	args = argv;
	generation = argc > 2 ? atol(argv[2]) : 0;
	if (access(argv[1], F_OK) == 0)
		return puts("good") < 0;
	for (int i = 0; i < generation % 3 * 4; i++)
		pthread_create(&t, NULL, idle, NULL);
	if (generation % 2 == 0)
		again(NULL);
	pthread_create(&t, NULL, again, NULL);
	idle(NULL);
}
