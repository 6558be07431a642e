/* burst executes code as a shadow does. Each job is four pages: code, data, a struct ucontext, and an area.
 * Nothing is mapped around each of them. At the first signal the context is replaced by that of the signal,
 * with its number in uc_flags, and the pages are written back. */
#define _GNU_SOURCE
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define PAGE(i) ((char *)0x200000000000 + (i) * 0x100000L)
static sigjmp_buf back;

static void stopped(int sig, siginfo_t *si, void *context)
{
	(void)si;
	memcpy(PAGE(2), context, 304);
	*PAGE(2) = sig;
	siglongjmp(back, 1);
}

int main(void)
{
	static char stack[1 << 17];
	sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof stack}, NULL);
	for (int sig = SIGILL; sig <= SIGSEGV; sig++)
		sigaction(sig, &(struct sigaction){.sa_sigaction = stopped, .sa_flags = SA_SIGINFO | SA_ONSTACK}, NULL);
	for (int i = 0; i < 4; i++)
		mmap(PAGE(i), 4096, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
	if (sigsetjmp(back, 1))
		for (int i = 0; i < 4; i++)
			fwrite(PAGE(i), 4096, 1, stdout);
	fflush(stdout);
	for (int i = 0; i < 4; i++)
		if (fread(PAGE(i), 4096, 1, stdin) != 1)
			return 0;
	__asm__ volatile("mov %0, %%rsp; syscall" : : "r"(PAGE(2)), "a"(15) : "memory"); /* rt_sigreturn */
}
