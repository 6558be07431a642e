/*
 * entry: at the request "enter", a signal interrupts clock_gettime after its first instruction in
 * the vDSO. The handler answers, and returns at the next request. Each further request reads the clock.
 */
#include "work.h"
#include <signal.h>
#include <sys/auxv.h>
#include <ucontext.h>

enum { TRAP_FLAG = 0x100, VDSO_SIZE = 8192 };
static uint64_t vdso;
static volatile sig_atomic_t steps_in_vdso;

static int answer_and_wait(void)
{
	char word[32];
	puts("done");
	return scanf("%31s", word) == 1;
}

static void on_step(int sig WORK_UNUSED, siginfo_t *si WORK_UNUSED, void *context)
{
	greg_t *regs = ((ucontext_t *)context)->uc_mcontext.gregs;
	if ((uint64_t)regs[REG_RIP] - vdso >= VDSO_SIZE)
		return;
	steps_in_vdso++;
	if (steps_in_vdso < 2)
		return;
	regs[REG_EFL] &= ~TRAP_FLAG;
	answer_and_wait();
}

static void begin_steps(int sig WORK_UNUSED, siginfo_t *si WORK_UNUSED, void *context)
{
	((ucontext_t *)context)->uc_mcontext.gregs[REG_EFL] |= TRAP_FLAG;
}

int main(void)
{
	char word[32];
	vdso = getauxval(AT_SYSINFO_EHDR);
	sigaction(SIGTRAP, &(struct sigaction){.sa_sigaction = on_step, .sa_flags = SA_SIGINFO}, NULL);
	sigaction(SIGUSR1, &(struct sigaction){.sa_sigaction = begin_steps, .sa_flags = SA_SIGINFO}, NULL);
	dup2(1, 2);
	setlinebuf(stdout);
	printf("pid %d\n", getpid());
	if (scanf("%31s", word) != 1)
		return 1;
	uint64_t before = clock_ns(CLOCK_MONOTONIC);
	raise(SIGUSR1);
	do {
		uint64_t now = clock_ns(CLOCK_MONOTONIC);
		CHECK(now >= before);
		before = now;
	} while (answer_and_wait());
	return 0;
}
