/* Spins in a restartable sequence, and begins again after each abort. It exits with status 1 if the kernel has
 * forgotten a sequence that still runs, and with 0 at SIGTERM. glibc must not register its own area. */
#include <linux/rseq.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

static struct rseq area;
static volatile sig_atomic_t ends;

static void on_term(int sig) { ends = sig; }

int main(void)
{
	signal(SIGTERM, on_term);
	if (syscall(SYS_rseq, &area, 32, 0, 0x53053053) != 0 || write(1, "ready\n", 6) != 6)
		return 2;
aborted:
	if (ends)
		return 0;
	__asm__ goto(".pushsection .data; .balign 32; 0: .quad 0, 1f, 2f - 1f, 3f; .popsection;"
		     "lea 0b(%%rip), %%rax; mov %%rax, 8(%0);"
		     "1: cmpl $0, (%1); jne 3f; cmpq $0, 8(%0); jne 1b;"
		     "2: jmp %l[forgotten];"
		     ".long 0x53053053; 3: jmp %l[aborted]"
		     : : "r"(&area), "r"(&ends) : "rax", "cc", "memory" : aborted, forgotten);
forgotten:
	return 1;
}
