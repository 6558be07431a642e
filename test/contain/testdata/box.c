// box reads commands, one in each line, and answers each with one line.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/io_uring.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static volatile sig_atomic_t handled;
static pthread_mutex_t mutex;
static unsigned *ring;
static struct io_uring_params params;
static struct io_uring_sqe *entries;
static int ring_fd;

static void count(int sig) { handled++; }

static void result(long r) { printf("%s\n", r < 0 ? strerrorname_np(errno) : "ok"); }

// forbid gives call nr this action. With first >= 0 it does so only for that first argument.
static long forbid(int nr, unsigned action, long first) {
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, nr, first < 0 ? 2 : 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 16),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, first, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, action),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog p = {6, code};
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_TSYNC, &p);
}

// contend waits for a mutex whose word has the number of its owner.
static void *contend(void *tid) {
	*(int *)tid = gettid();
	pthread_mutex_lock(&mutex);
	pthread_mutex_unlock(&mutex);
	return 0;
}

static void thread(void) {
	pthread_mutexattr_t a;
	pthread_t t;
	int tid;
	pthread_mutexattr_init(&a);
	pthread_mutexattr_setprotocol(&a, PTHREAD_PRIO_INHERIT);
	pthread_mutex_init(&mutex, &a);
	pthread_mutex_lock(&mutex);
	if (pthread_create(&t, 0, contend, &tid)) exit(3);
	usleep(20000);
	pthread_mutex_unlock(&mutex);
	pthread_join(t, 0);
	printf("thread %d\n", tid);
}

static void *spin(void *unused) {
	for (;;) __asm__ volatile("");
}

static void *idle(void *unused) {
	for (;;) pause();
}

static void child(void) {
	int status;
	pid_t pid = fork();
	if (pid == 0) _exit(getppid());
	waitpid(pid, &status, 0);
	printf("child %d of %d\n", pid, WEXITSTATUS(status));
}

static long make_ring(void) {
	if ((ring_fd = syscall(SYS_io_uring_setup, 4, &params)) < 0) return -1;
	ring = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, ring_fd, IORING_OFF_SQ_RING);
	entries = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, ring_fd, IORING_OFF_SQES);
	return 0;
}

// submit starts a request that does nothing, or a read that never ends.
static long submit(int op) {
	static char byte;
	int p[2];
	unsigned *tail = ring + params.sq_off.tail / 4;
	if (pipe(p)) return -1;
	entries[0] = (struct io_uring_sqe){.opcode = op, .fd = p[0], .addr = (long)&byte, .len = 1};
	ring[params.sq_off.array / 4 + *tail % 4] = 0;
	++*tail;
	return syscall(SYS_io_uring_enter, ring_fd, 1, 0, 0, 0, 0);
}

static void grow(long mib) {
	while (mib--) {
		char *p = mmap(0, 1 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		memset(p, 1, 1 << 20);
		usleep(5000);
	}
	result(0);
}

static void work(long rounds) {
	unsigned long x = 1;
	while (rounds--)
		for (int i = 0; i < 1000000; i++) x = x * 6364136223846793005 + (x >> 33);
	printf("%lx\n", x);
}

static void status(void) {
	int pid = 0;
	FILE *f = fopen("/proc/self/stat", "r");
	if (f && fscanf(f, "%d", &pid)) fclose(f);
	printf("stat %d\n", pid);
}

static long executable(void) {
	void *p = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	return mprotect(p, 4096, PROT_READ | PROT_EXEC);
}

static void run(char *line) {
	char word[32], path[200];
	long a = 0, b = 0, c = -1;
	pthread_t t;
	sscanf(line, "%31s %li %li %li", word, &a, &b, &c);
	sscanf(line, "%*s %199s", path);
#define IS(name) (strcmp(word, name) == 0)
	if (IS("pid")) printf("pid %d tid %d parent %d\n", getpid(), gettid(), getppid());
	else if (IS("forbid")) result(forbid(a, b, c));
	else if (IS("call")) result(syscall(a, b, c < 0 ? 0 : c, 0, 0, 0, 0));
	else if (IS("open")) result(open(path, O_RDONLY));
	else if (IS("huge")) result((long)mmap(0, 2 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_HUGETLB, -1, 0));
	else if (IS("mdwe")) result(prctl(65, 1, 0, 0, 0));
	else if (IS("executable")) result(executable());
	else if (IS("thread")) thread();
	else if (IS("idle")) result(-pthread_create(&t, 0, idle, 0));
	else if (IS("spin")) result(-pthread_create(&t, 0, spin, 0));
	else if (IS("child")) child();
	else if (IS("stat")) status();
	else if (IS("catch")) result((long)signal(a, count));
	else if (IS("block")) result(syscall(SYS_rt_sigprocmask, SIG_BLOCK, &(long){1L << (a - 1)}, 0, 8));
	else if (IS("waiting")) syscall(SYS_rt_sigpending, &a, 8), printf("waiting %lx\n", a);
	else if (IS("sleep")) result(0), result(sleep(a) ? -1 : 0);
	else if (IS("kill")) result(kill(getpid(), a));
	else if (IS("raise")) result(raise(a));
	else if (IS("handled")) printf("handled %d\n", handled);
	else if (IS("crash")) *(volatile int *)a = 0;
	else if (IS("grow")) grow(a);
	else if (IS("work")) work(a);
	else if (IS("ring")) result(make_ring());
	else if (IS("nop")) result(submit(IORING_OP_NOP));
	else if (IS("pending")) result(submit(IORING_OP_READ));
	else if (IS("completed")) printf("completed %u\n", ring[params.cq_off.tail / 4]);
	else exit(2);
}

// With arguments, these are the commands.
int main(int argc, char **argv) {
	char line[256];
	setvbuf(stdout, 0, _IOLBF, 0);
	for (int i = 1; i < argc; i++) run(argv[i]);
	while (argc == 1 && fgets(line, sizeof line, stdin)) run(line);
	return 0;
}
