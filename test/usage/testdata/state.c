// state: makes every kind of state that a checkpoint keeps, and creates the file "ready". When the file "go"
// exists, it checks all of that, prints "whole", and ends with status 7.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define MUST(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s is false (%m)\n", __LINE__, #x), _exit(1)))

enum { WORDS = 1 << 20, LARGE = 300000 };
static volatile uint64_t *shared, *heap;
static volatile int over;
static int wake[2];

static int64_t now(clockid_t clock) {
	struct timespec t;
	MUST(!clock_gettime(clock, &t));
	return t.tv_sec * 1000000000ll + t.tv_nsec;
}

// rewrite finds in each word what it has last written there, and no clock that goes back.
static void *rewrite(void *unused) {
	int64_t clocks[3] = {0};
	pid_t tid = gettid();
	for (uint64_t round = 0; !over; round++) {
		for (int i = 0; i < WORDS; i += 509) MUST(heap[i] == round * i), heap[i] += i;
		for (int i = 0; i < 3; i++) {
			int64_t t = now((clockid_t[]){CLOCK_MONOTONIC, CLOCK_BOOTTIME, CLOCK_THREAD_CPUTIME_ID}[i]);
			MUST(t >= clocks[i]), clocks[i] = t;
		}
		MUST(!usleep(2000) && gettid() == tid);
	}
	return unused;
}

static void *waiter(void *unused) {
	MUST(poll(&(struct pollfd){wake[0], POLLIN, 0}, 1, 3600000) == 1);
	return unused;
}

static void expect(int fd, const char *text) {
	char b[64] = "";
	MUST(read(fd, b, sizeof b - 1) == (ssize_t)strlen(text) && !strcmp(b, text));
}

static void await(const char *file) {
	while (access(file, F_OK)) MUST(!usleep(10000));
}

static pid_t zombie(int status, int sig) {
	pid_t pid = fork();
	if (!pid) sig ? raise(sig) : 0, _exit(status);
	MUST(!waitid(P_PID, pid, &(siginfo_t){0}, WEXITED | WNOWAIT));
	return pid;
}

// remap grows fresh areas for two seconds, which fails if one was split.
static void *remap(void *unused) {
	for (int64_t end = now(CLOCK_MONOTONIC) + 2000000000, n = 1; now(CLOCK_MONOTONIC) < end; n = n % 64 + 1) {
		char *p = mmap(NULL, n << 12, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		for (int i = 1; i < 8; i++) MUST((p = mremap(p, n * i << 12, n * (i + 1) << 12, MREMAP_MAYMOVE)) != MAP_FAILED), *p = 1;
		MUST(!munmap(p, n * 8 << 12));
	}
	return unused;
}

int main(int argc, char **argv) {
	pthread_t threads[2];
	if (argc > 1) {
		MUST(!pthread_create(threads, NULL, remap, NULL) && !remap(NULL) && !pthread_join(threads[0], NULL));
		return puts("remapped") < 0;
	}
	static char large[LARGE];
	int status, pipes[2], full[2], pair[2];
	pid_t pid = getpid();
	umask(027);
	MUST(!setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0}) && nice(3) > 0);
	shared = mmap(NULL, 1 << 20, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	char *shrunk = mmap(NULL, 8192, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	MUST(strcpy(shrunk + 4096, "unmapped") && !munmap(shrunk + 4096, 4096));
	heap = calloc(WORDS, 8);
	char *hidden = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	MUST(strcpy(hidden, "hidden") && !mprotect(hidden, 4096, PROT_NONE));

	int log = open("log", O_WRONLY | O_CREAT | O_TRUNC, 0644), data = open("data \xff", O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
	int gone = open("gone", O_RDWR | O_CREAT, 0600), mapped = open("mapped", O_RDWR | O_CREAT | O_TRUNC, 0644), dir = open(".", O_DIRECTORY);
	MUST(write(log, "one\n", 4) == 4 && write(data, "abcdef", 6) == 6 && lseek(data, 2, SEEK_SET) == 2 && dup2(data, 200) == 200);
	MUST(!unlink("gone") && pwrite(gone, "unnamed", 7, 0) == 7 && !ftruncate(mapped, 9000));
	char *file = mmap(NULL, 9000, PROT_READ | PROT_WRITE, MAP_SHARED, mapped, 0);
	MUST(strcpy(file + 8192, "mapped") && !flock(log, LOCK_EX) && !fcntl(data, F_SETLK, &(struct flock){F_WRLCK, SEEK_SET, 1, 3, 0}));
	MUST(!pipe2(pipes, O_NONBLOCK) && !pipe(wake) && !pipe(full) && write(pipes[1], "piped", 5) == 5 && !close(pipes[1]));
	MUST(!socketpair(AF_UNIX, SOCK_STREAM, 0, pair) && write(pair[0], "paired", 6) == 6 && !shutdown(pair[0], SHUT_WR));

	struct sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {0}};
	int listener = socket(AF_INET, SOCK_STREAM, 0), client = socket(AF_INET, SOCK_STREAM, 0), server;
	MUST(!bind(listener, &address, sizeof address) && !listen(listener, 5) && !getsockname(listener, &address, &(socklen_t){sizeof address}));
	MUST(!connect(client, &address, sizeof address) && (server = accept(listener, NULL, NULL)) > 0 && write(client, "tcp", 3) == 3);
	int event = eventfd(5, 0), epoll = epoll_create1(0);
	MUST(!epoll_ctl(epoll, EPOLL_CTL_ADD, event, &(struct epoll_event){EPOLLIN, {.u64 = 0xabcdef0123}}));

	pid_t exited = zombie(3, 0), killed = zombie(0, SIGTERM), child = fork();
	if (!child) { // it stands in the middle of a write
		MUST(setsid() > 0);
		shared[0] = getpid();
		MUST(write(full[1], memset(large, 'x', LARGE), LARGE) == LARGE && getsid(0) == (pid_t)shared[0] && getppid() == pid);
		MUST(fcntl(data, F_SETLK, &(struct flock){F_RDLCK, SEEK_SET, 3, 1, 0}) < 0 && write(log, "two\n", 4) == 4);
		shared[70000] = shared[1] + 1;
		_exit(0);
	}
	sigset_t set;
	timer_t unused, timer;
	sigemptyset(&set), sigaddset(&set, SIGUSR1), sigaddset(&set, SIGRTMIN);
	int signals = signalfd(-1, &set, 0);
	MUST(!sigprocmask(SIG_BLOCK, &set, NULL) && !sigqueue(pid, SIGUSR1, (union sigval){42}) && signal(SIGTRAP, SIG_IGN) != SIG_ERR && !alarm(5000));
	MUST(!timer_create(CLOCK_MONOTONIC, NULL, &unused) && !timer_delete(unused));
	MUST(!timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_signo = SIGRTMIN, .sigev_value.sival_int = 9}, &timer));
	MUST(!timer_settime(timer, 0, &(struct itimerspec){{0, 0}, {4000, 0}}, NULL));
	MUST(!pthread_create(&threads[0], NULL, rewrite, NULL) && !pthread_create(&threads[1], NULL, waiter, NULL));
	while (!shared[0] || now(CLOCK_PROCESS_CPUTIME_ID) < 300000000) continue;
	clock_t used = clock();
	struct rusage before, after;
	MUST(!getrusage(RUSAGE_SELF, &before) && !close(creat("ready", 0644)));

	await("go");

	over = 1, shared[1] = 5;
	MUST(write(wake[1], "", 1) == 1 && !pthread_join(threads[0], NULL) && !pthread_join(threads[1], NULL));
	MUST(getpid() == pid && umask(0) == 027 && nice(0) >= 3 && clock() >= used);
	MUST(!getrusage(RUSAGE_SELF, &after) && !timercmp(&after.ru_stime, &before.ru_stime, <) && !timercmp(&after.ru_utime, &before.ru_utime, <));
	MUST(!strcmp((char *)mremap(shrunk, 4096, 8192, MREMAP_MAYMOVE) + 4096, "unmapped"));
	struct rlimit limit;
	MUST(!getrlimit(RLIMIT_CORE, &limit) && !limit.rlim_max && !mprotect(hidden, 4096, PROT_READ) && !strcmp(hidden, "hidden"));
	for (int got = 0, n; got < LARGE; got += n) MUST((n = read(full[0], large + got, LARGE - got)) > 0);
	MUST(strspn(large, "x") >= LARGE && waitpid(child, &status, 0) == child && !status && shared[70000] == 6);
	MUST(waitpid(exited, &status, 0) == exited && status == 3 << 8 && waitpid(killed, &status, 0) == killed && status == SIGTERM);
	MUST(lseek(log, 0, SEEK_CUR) == 8 && fcntl(data, F_GETFD) == FD_CLOEXEC && !fcntl(200, F_GETFD) && flock(open("log", O_RDONLY), LOCK_SH | LOCK_NB));
	expect(200, "cdef"), expect(data, ""), expect(gone, "unnamed"), expect(pipes[0], "piped"), expect(pipes[0], "");
	MUST(!ftruncate(gone, 100000) && !faccessat(dir, "ready", F_OK, 0) && !strcmp(file + 8192, "mapped") && strcpy(file, "stored"));
	MUST(pread(mapped, large, 7, 0) == 7 && !strcmp(large, "stored"));
	expect(pair[1], "paired"), expect(pair[1], ""), expect(server, "tcp");
	MUST(write(server, "back", 4) == 4 && write(pair[1], "back", 4) == 4), expect(client, "back"), expect(pair[0], "back");
	MUST(!connect(socket(AF_INET, SOCK_STREAM, 0), &address, sizeof address) && accept(listener, NULL, NULL) > 0);
	struct epoll_event ready;
	uint64_t count;
	MUST(epoll_wait(epoll, &ready, 1, 0) == 1 && ready.data.u64 == 0xabcdef0123 && read(event, &count, 8) == 8 && count == 5);
	struct signalfd_siginfo info;
	struct itimerspec left;
	MUST(read(signals, &info, sizeof info) > 0 && info.ssi_signo == SIGUSR1 && info.ssi_int == 42 && alarm(0) > 1000 && signal(SIGTRAP, SIG_DFL) == SIG_IGN);
	MUST(!timer_settime(timer, 0, &(struct itimerspec){{0, 0}, {0, 1}}, &left) && left.it_value.tv_sec > 1000);
	MUST(read(signals, &info, sizeof info) > 0 && (int)info.ssi_signo == SIGRTMIN && info.ssi_int == 9);
	MUST(!system("grep -q '^CapPrm:.0*$' /proc/$PPID/status && [ $(basename $(readlink /proc/$PPID/exe)) = state ]"));
	puts("whole");
	return 7;
}
