// work-staged CASE prints a number that must not depend on the processor. It waits at two stages: at each it
// writes its PID to the file atN, and goes on when the file goN exists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <wchar.h>

static volatile uint64_t sum;
static void add(uint64_t x) { sum = sum * 1000003 + x; }
static void (*meanwhile)(void);

static void stage(int n) {
	int fd = creat(n == 1 ? "at1" : "at2", 0644);
	dprintf(fd, "%d\n", getpid());
	close(fd);
	for (; access(n == 1 ? "go1" : "go2", F_OK); usleep(50000))
		if (meanwhile)
			meanwhile();
}

static void handle(int sig, void (*f)(int, siginfo_t *, void *), int flags, int blocks) {
	struct sigaction a = {.sa_sigaction = f, .sa_flags = SA_SIGINFO | flags};
	sigaddset(&a.sa_mask, blocks);
	sigaction(sig, &a, 0);
}

static uint64_t mask(void) {
	uint64_t m;
	syscall(SYS_rt_sigprocmask, SIG_BLOCK, 0, &m, 8);
	return m;
}

static void use_stack(size_t size) { sigaltstack(&(stack_t){.ss_sp = malloc(size), .ss_size = size}, 0); }

// Each function is bound at its first call, on the host.
static void lazy(void) {
	stage(1);
	add(strtod("2.5e3", 0)), add(a64l("lazy")), add(*gcvt(7.25, 3, (char[9]){0}));
	stage(2);
}

static void texts(void) {
	static char a[9000], b[9000];
	static wchar_t w[1200];
	for (volatile int n = 2; n < 1100; n += 13) {
		*(char *)mempcpy(b, memset(a, 'a' + n % 23, n), n) = a[n] = 0;
		memmove(b + 1, b, n + 1), b[n / 2] = 'X', strncat(b, a, n / 3), wmemset(w, n, n)[n] = 0;
		add(strlen(b)), add(strcmp(a, b)), add(memcmp(a, b, n) > 0), add(strncasecmp(a, b, n)), add(wcslen(w));
		add(strrchr(b, 'X') - b), add((char *)memchr(b, 'X', n) - b), add(stpcpy(a, b) - a);
	}
}

static void strings(void) { texts(), stage(1), texts(), stage(2), texts(); }

// across holds four numbers in a register of AVX while a handler runs.
static void across(int sig) {
	uint64_t v[4] = {11, 22, 33, 44}, nr = SYS_tkill;
	long tid = gettid();
	__asm__ volatile("vmovdqu %0, %%ymm9; syscall; vmovdqu %%ymm9, %0" : "+m"(v), "+a"(nr) : "D"(tid), "S"(sig) : "rcx", "r11", "xmm9", "memory");
	for (int i = 0; i < 4; i++)
		add(v[i]);
}

// One frame is made at home and ends on the host, one the other way round, and one sees both moves.
static void inside(int sig, siginfo_t *si, void *context) {
	(void)si, (void)context;
	if (sig == SIGHUP)
		across(SIGUSR1), across(SIGUSR2);
	else
		stage(sig == SIGUSR1 ? 1 : 2);
}

static void handlers(void) {
	use_stack(1 << 20);
	handle(SIGUSR1, inside, SA_ONSTACK, SIGINT), handle(SIGUSR2, inside, 0, SIGINT);
	handle(SIGHUP, inside, 0, SIGINT), handle(SIGTERM, inside, 0, SIGSEGV);
	across(SIGHUP);
	struct sigaction a;
	sigaction(SIGTERM, 0, &a);
	add(sigismember(&a.sa_mask, SIGSEGV)), add(sigismember(&a.sa_mask, SIGILL));
}

static void far_inside(int sig, siginfo_t *si, void *context) {
	volatile char room[1 << 20];
	room[0] = 1, inside(sig, si, context), add(room[0]);
}

static void *far_thread(void *none) { return across(SIGUSR2), none; }

// The frames lie far above the stack pointer, in the first thread and in another one.
static void far(void) {
	pthread_t t;
	handle(SIGUSR1, far_inside, 0, SIGINT), handle(SIGUSR2, far_inside, 0, SIGINT);
	across(SIGUSR1), pthread_create(&t, 0, far_thread, 0), pthread_join(t, 0);
}

static char *page;

static void segv(int sig, siginfo_t *si, void *context) {
	if (si->si_code == SI_KERNEL && ((ucontext_t *)context)->uc_mcontext.gregs[REG_TRAPNO] == 4)
		return;
	add(sig), add((char *)si->si_addr - page), add(mask() >> (SIGINT - 1) & 3), add(sigismember(&((ucontext_t *)context)->uc_sigmask, SIGINT));
	mprotect(page, 4096, PROT_READ | PROT_WRITE);
}

// INT 4 raises SIGSEGV at the next instruction, as CPUID faulting does.
static void ask(unsigned a) {
	unsigned b, c = 0, d;
	__asm__ volatile("int $4; cpuid" : "+a"(a), "=b"(b), "+c"(c), "=d"(d));
	add(a), add(b), add(c), add(d);
}

// Like Java: it handles its own faults, and uses leaf 0 as a fence.
static void fence(void) {
	page = mmap(0, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	handle(SIGSEGV, segv, 0, SIGINT);
	stage(1);
	for (int i = 0; i < 1000; i++)
		mprotect(page, 4096, PROT_NONE), ((volatile char *)page)[i] = 1, ask(0), add(mask());
	stage(2);
}

static void question(void) {
	const int autodisarm = 1 << 31;
	stack_t stack = {.ss_sp = malloc(1 << 16), .ss_size = 1 << 16, .ss_flags = autodisarm};
	sigaltstack(&stack, 0), handle(SIGSEGV, segv, SA_ONSTACK, SIGINT), stage(1), ask(7), stage(2);
	sigaltstack(0, &stack), add(stack.ss_size);
}

static volatile int racing;

static void *racer(void *none) {
	while (!racing)
		usleep(10000);
	for (unsigned a = 0; racing == 1; a = 0)
		__asm__ volatile("int $4; cpuid" : "+a"(a) : : "ebx", "ecx", "edx");
	return none;
}

// The process leaves its host while threads keep faulting there. None of these signals may arrive at home.
static void race(void) {
	pthread_t t[8];
	handle(SIGSEGV, segv, 0, SIGINT);
	for (int i = 0; i < 8; i++)
		pthread_create(t + i, 0, racer, 0);
	stage(1), racing = 1, usleep(100000), stage(2), racing = 2;
	for (int i = 0; i < 8; i++)
		pthread_join(t[i], 0);
}

static void small_stack(void) { stage(1), use_stack(4096), stage(2); }
static void library(void) { stage(1), add(!dlopen("libm.so.6", RTLD_NOW)), stage(2); }

static pthread_barrier_t end;
static void *helper(void *none) { return pthread_barrier_wait(&end), add(mask()), none; }

// A thread that blocks all signals does so again at home, also after the process has asked for its CPU time.
static void blocker(void) {
	sigset_t all, old;
	pthread_t t, brief;
	sigfillset(&all), pthread_barrier_init(&end, 0, 2);
	pthread_sigmask(SIG_SETMASK, &all, &old), pthread_create(&t, 0, helper, 0), pthread_sigmask(SIG_SETMASK, &old, 0);
	usleep(100000), stage(1);
	pthread_create(&brief, 0, (void *(*)(void *))strdup, "a thread may end on the host"), pthread_join(brief, 0);
	getrusage(RUSAGE_SELF, &(struct rusage){0});
	stage(2), pthread_barrier_wait(&end), pthread_join(t, 0);
}

static size_t pages;
static uint64_t (*memory)[512], *expected;

// Some pages keep changing back, and others are discarded. poll also changes one in the shadow.
static void stir(void) {
	volatile uint64_t *polled = memory[random() % pages], was = *polled;
	*polled = UINT32_MAX, poll((struct pollfd *)polled, 1, 1), *polled = was;
	for (int k = 0; k < 40; k++) {
		size_t i = random() % (k % 2 ? 64 : pages);
		if (k == 0)
			madvise(memory[i], 4096, MADV_DONTNEED), expected[i] = 0;
		else
			memory[i][k % 2] ^= 1, expected[i] ^= 1;
	}
}

static void large(void) {
	pages = atol(getenv("MIB")) * 256, memory = aligned_alloc(4096, pages * 4096), expected = calloc(pages, 8);
	for (uint64_t i = 0, x = 1; i < pages * 512; i++)
		x ^= x << 13, x ^= x >> 7, x ^= x << 17, expected[i / 512] ^= memory[i / 512][i % 512] = x;
	meanwhile = stir, stage(1), stage(2);
	for (size_t i = 0; i < pages; add(expected[i++]))
		for (int k = 0; k < 512; k++)
			expected[i] ^= memory[i][k];
}

int main(int argc, char **argv) {
#define CASE(f) if (argc > 1 && !strcmp(argv[1], #f)) return f(), printf("%lu\n", sum) < 0;
	CASE(lazy) CASE(strings) CASE(handlers) CASE(far) CASE(fence) CASE(question) CASE(small_stack) CASE(library) CASE(blocker) CASE(race) CASE(large)
	return 2;
}
