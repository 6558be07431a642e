/*
 * guards: does by hand what current C libraries do for their threads, because this machine's
 * library may be older. A stack ends with a guard (MADV_GUARD_INSTALL, or PROT_NONE if the kernel
 * refuses), and the rseq area is at least as large as the kernel has reported. An access to a guard
 * must fault until the guard is removed. Then the memory must be zero.
 */
#include "work.h"
#include <setjmp.h>
#include <signal.h>
#include <sys/auxv.h>
#include <sys/mman.h>

#ifndef MADV_GUARD_INSTALL
#define MADV_GUARD_INSTALL 102
#define MADV_GUARD_REMOVE 103
#endif
#define RSEQ_SIG 0x53053053
enum { PAGE = 4096, PAGES = 16 };

static sigjmp_buf back;
static void *volatile at;
static struct {
	uint32_t cpu_start, cpu;
	char rest[248];
} rseq __attribute__((aligned(256)));

static void on_fault(int sig, siginfo_t *si, void *context)
{
	(void)context;
	at = si->si_addr;
	siglongjmp(back, sig);
}

static int faults(volatile char *p)
{
	at = NULL;
	if (sigsetjmp(back, 1) == 0) {
		(void)*p;
		return 0;
	}
	return at == (void *)p;
}

int main(int argc, char **argv)
{
	const char *tunables = getenv("GLIBC_TUNABLES");
	if (tunables == NULL || strstr(tunables, "rseq") == NULL) { /* the library leaves the rseq registration to the program */
		setenv("GLIBC_TUNABLES", "glibc.pthread.rseq=0", 1);
		execv("/proc/self/exe", argv);
		return 2;
	}
	struct sigaction sa = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
	work_begin(argc, argv);
	CHECK(sigaction(SIGSEGV, &sa, NULL) == 0 && sigaction(SIGBUS, &sa, NULL) == 0);
	/* Linux takes more than 32 bytes since 6.3. */
	int size = 64;
	rseq.cpu = (uint32_t)-1;
	if (syscall(SYS_rseq, &rseq, size, 0, RSEQ_SIG) != 0)
		CHECK(syscall(SYS_rseq, &rseq, size = 32, 0, RSEQ_SIG) == 0);
	char *stack = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	char *other = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (stack == MAP_FAILED || other == MAP_FAILED)
		return 2;
	int native = madvise(stack, 2 * PAGE, MADV_GUARD_INSTALL) == 0;
	if (!native)
		CHECK(mprotect(stack, 2 * PAGE, PROT_NONE) == 0);
	memset(stack + 2 * PAGE, 7, (PAGES - 2) * PAGE);
	while (work_more()) {
		long sum = 0;
		for (int i = 0; i < 50; i++) {
			for (int p = 0; p < 2; p++)
				if (!faults(stack + p * PAGE + i))
					bad("round %ld: page %d of the guard can be read", work_rounds, p);
			for (int p = 2; p < PAGES; p++)
				sum += stack[p * PAGE + i];
			CHECK(__atomic_load_n(&rseq.cpu, __ATOMIC_RELAXED) < 4096);
			nap(500);
		}
		report("sum", (uint64_t)sum);
		/* sometimes add and remove a guard in the middle of used memory */
		if (native && work_rounds % 8 == 1) {
			memset(other, 5, PAGES * PAGE);
			CHECK(madvise(other + 4 * PAGE, PAGE, MADV_GUARD_INSTALL) == 0);
			CHECK(faults(other + 4 * PAGE) && other[3 * PAGE] == 5 && other[5 * PAGE] == 5);
			nap(20000);
			CHECK(faults(other + 4 * PAGE + 1));
			CHECK(madvise(other + 4 * PAGE, PAGE, MADV_GUARD_REMOVE) == 0);
			CHECK(other[4 * PAGE] == 0 && other[5 * PAGE] == 5);
		}
	}
	CHECK(syscall(SYS_rseq, &rseq, size, 1, RSEQ_SIG) == 0); /* unregister: the size must be the registered one */
	if (native) { /* the whole area must still be one mapping */
		CHECK(madvise(stack, 2 * PAGE, MADV_GUARD_REMOVE) == 0);
		CHECK(stack[0] == 0 && stack[2 * PAGE] == 7);
		stack = mremap(stack, PAGES * PAGE, 2 * PAGES * PAGE, MREMAP_MAYMOVE);
		CHECK(stack != MAP_FAILED && stack[2 * PAGE] == 7);
	}
	return work_end();
}
