/*
 * late DIR STEP...: a child writes to DIR/out, and its parent limits the size of its files before its last
 * write. Then the child takes the steps, and prints the errno of each call. At last the parent prints
 * the child's status, which is 77 if the last write itself has returned the error.
 *
 * If the first step is "full", the parent fills the disk instead, and also prints the size of the file.
 *
 * At the start and in the step "wait", the child writes its PID to the file "waits", and waits until
 * that file is removed.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { FD = 20, SMALL = 40 };
static char data[8192];

static void await(void)
{
	FILE *f = fopen("waits", "w");
	fprintf(f, "%d\n", getpid());
	fclose(f);
	while (access("waits", F_OK) == 0)
		usleep(5000);
}

/* sleeps waits for ever in a call that any stop ends with EINTR. */
static void *sleeps(void *arg)
{
	struct epoll_event e;
	epoll_wait(epoll_create1(0), &e, 1, -1);
	dprintf(1, "woken ");
	return arg;
}

static void *steps(void *arg)
{
	pthread_t t;
	for (char **s = arg; *s; s++) {
#define IS(name) (strcmp(*s, name) == 0)
#define CALL(name, call) if (IS(name)) dprintf(1, "%s=%d ", name, (call) < 0 ? errno : 0)
		CALL("write", pwrite(FD, "x", 1, 0)); /* within the limit */
		CALL("writev", writev(FD, &(struct iovec){data, 1}, 1));
		CALL("sendfile", sendfile(FD, open("/proc/thread-self/exe", O_RDONLY), NULL, 1));
		CALL("fsync", fsync(FD));
		CALL("fdatasync", fdatasync(FD));
		CALL("range", sync_file_range(FD, 0, 0, 0));
		CALL("close", close(FD));
		CALL("reader", close(open("/proc/thread-self/fd/20", O_RDONLY)));
		if (IS("reopen"))
			dup2(open("/proc/thread-self/fd/20", O_WRONLY), FD);
		if (IS("drop"))
			syscall(SYS_close_range, FD, FD, 0);
		if (IS("wait"))
			await();
		if (IS("home")) /* a guest cannot make this call */
			munlockall();
		if (IS("stop"))
			raise(SIGSTOP);
		if (IS("kill"))
			raise(SIGTERM);
		if (IS("sleeper") && pthread_create(&t, NULL, sleeps, NULL) == 0)
			usleep(100000);
		if (IS("thread") && pthread_create(&t, NULL, steps, s + 1) == 0)
			pthread_exit(NULL);
		if (IS("exit"))
			syscall(SYS_exit, 0);
		if (IS("five"))
			exit(5);
		if (IS("exec"))
			execv("/proc/thread-self/exe", s);
	}
	exit(0);
}

static double now(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

static void fill(int dir)
{
	int filler = openat(dir, "filler", O_WRONLY | O_CREAT, 0600);
	off_t at = 0;
	for (off_t n = 1 << 26; n >= 4096; n /= 2)
		while (fallocate(filler, 0, at, n) == 0)
			at += n;
}

int main(int argc, char **argv)
{
	if (strcmp(argv[0], "exec") == 0 || argc < 2)
		steps(argv + 1);
	int dir = open(argv[1], O_PATH), status;
	int fills = argc > 2 && strcmp(argv[2], "full") == 0;
	signal(SIGXFSZ, SIG_IGN);
	unlinkat(dir, "out", 0);
	unlinkat(dir, "filler", 0);
	pid_t child = fork();
	if (child == 0) {
		dup2(openat(dir, "out", O_WRONLY | O_CREAT, 0600), FD);
		await();
		for (int i = 0; i < SMALL; i++)
			if (write(FD, data, 1) != 1)
				return 2;
		for (double end = now() + 0.3; now() < end;)
			;
		if (write(FD, data, sizeof data) != sizeof data)
			return 77;
		steps(argv + 2);
	}
	struct stat st;
	while (fstatat(dir, "out", &st, 0) != 0 || st.st_size < SMALL)
		usleep(2000);
	usleep(20000); /* home looks for room after the write */
	if (fills)
		fill(dir);
	else
		prlimit(child, RLIMIT_FSIZE, &(struct rlimit){4096, 4096}, NULL);
	fstatat(dir, "out", &st, 0);
	int in_time = st.st_size <= 4096;
	while (waitpid(child, &status, WUNTRACED) == child && WIFSTOPPED(status)) {
		usleep(100000);
		dprintf(1, "stopped ");
		kill(child, SIGCONT);
	}
	if (fills && fstatat(dir, "out", &st, 0) == 0)
		printf("size=%ld ", (long)st.st_size);
	printf("status %d\n", !in_time ? 77 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
	return 0;
}
