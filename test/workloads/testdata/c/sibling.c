/* sibling: has shared and copy-on-write memory in common with a child, which a request creates. */
#include "work.h"
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>

enum { PAGE = 4096, PAGES = 600 };

/* forbid installs a filter that lets the call nr fail. */
static void forbid(unsigned nr)
{
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, nr, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog filter = {4, code};
	CHECK(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0);
}

/* beget returns when the child has the property that kind names. */
static void beget(const char *kind)
{
	int ends[2];
	char byte;
	CHECK(pipe(ends) == 0);
	if (fork() == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		if (!strcmp(kind, "no-acct"))
			forbid(SYS_acct);
		else if (!strcmp(kind, "no-futex"))
			forbid(SYS_futex);
		else if (!strcmp(kind, "no-rdtsc"))
			CHECK(prctl(PR_SET_TSC, PR_TSC_SIGSEGV) == 0);
		for (close(ends[1]);;)
			pause();
	}
	close(ends[1]);
	CHECK(read(ends[0], &byte, 1) == 0);
}

/* copied counts the pages at p that only this process maps. */
static int copied(volatile char *p)
{
	uint64_t entries[PAGES];
	int n = 0, fd = open("/proc/self/pagemap", O_RDONLY);
	CHECK(pread(fd, entries, sizeof entries, (off_t)((uintptr_t)p / PAGE * 8)) == sizeof entries);
	for (int i = 0; i < PAGES; i++)
		n += entries[i] >> 56 & 1;
	return n;
}

int main(void)
{
	volatile long *shared = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	volatile char *forked = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	char word[32];
	madvise((void *)forked, PAGES * PAGE, MADV_NOHUGEPAGE);
	memset((void *)forked, 1, PAGES * PAGE);
	dup2(1, 2);
	setlinebuf(stdout);
	for (printf("pid %d\n", getpid()); scanf("%31s", word) == 1; puts("done"))
		if (!strcmp(word, "store")) {
			for (long i = 0; i < 1100; i++) {
				for (uint64_t from = clock_ns(CLOCK_MONOTONIC); clock_ns(CLOCK_MONOTONIC) - from < 150000;)
					;
				*shared = i;
			}
		} else if (!strcmp(word, "stripe")) {
			for (int i = 0; i < PAGES; i += 3)
				forked[i * PAGE] = 2;
		} else if (!strcmp(word, "striped")) {
			for (int i = 0; i < PAGES; i++)
				CHECK(forked[i * PAGE] == (i % 3 ? 1 : 2));
			CHECK(copied(forked) == PAGES / 3);
		} else
			beget(word);
	return 0;
}
