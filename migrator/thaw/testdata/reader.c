/*
 * reader: waits for a byte, and then prints CPU times in whole seconds, each read in another way.
 * Link it statically, so that its own code is searched for sites.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * plain and framed are __syscall_cancel of glibc 2.41, without and with a frame pointer. enter loses the
 * arguments, as glibc may.
 */
typedef long call(long, long, long, long, long, long, long nr);
call plain, framed;
__asm__(".text\n"
	"enter: mov %rcx, %r10; mov 8(%rsp), %rax; syscall; xor %edi, %edi; xor %esi, %esi; ret\n"
	"plain: sub $16, %rsp; push 24(%rsp); call enter; pop %rdx; pop %rcx; cmp $-4096, %rax; add $8, %rsp; ret\n"
	"framed: push %rbp; mov %rsp, %rbp; sub $8, %rsp; push 16(%rbp); call enter; pop %rdx; pop %rcx\n"
	"cmp $-4096, %rax; leave; ret\n");

static long library(long a, long b, long c, long d, long e, long f, long nr)
{
	if (nr == SYS_wait4)
		return wait4(a, (int *)b, c, (struct rusage *)d);
	return nr == SYS_read ? read(a, (void *)b, c) : pread(a, (void *)b, c, d);
}

static call *way;
static char line[1 << 16];

/* show prints utime, stime, cutime and cstime of a file, and the number of its fields. */
static void show(const char *name, const char *path, long nr)
{
	long n = way(open(path, O_RDONLY), (long)line, sizeof line, 0, 0, 0, nr), ticks;
	int field = 2;
	line[n] = 0;
	printf("%s:", name);
	for (char *at = strrchr(line, ')'); (at = strchr(at + 1, ' '));) {
		field++;
		if (field >= 14 && field <= 17 && sscanf(at, "%ld", &ticks) == 1)
			printf(" %ld", ticks / 100);
	}
	printf(" of %d%c", field, line[n - 1]);
}

int main(int argc, char **argv)
{
	struct rusage u;
	way = strcmp(argv[1], "plain") == 0 ? plain : strcmp(argv[1], "framed") == 0 ? framed : library;
	prctl(PR_SET_NAME, "a) 1 (b");
	setbuf(stdout, NULL);
	pid_t child = fork();
	if (child == 0)
		return 0;
	printf("%d\n", child);
	way(0, (long)line, 1, 0, 0, 0, SYS_read);
	show("read", "/proc/self/stat", SYS_read);
	way(child, 0, 0, (long)&u, 0, 0, SYS_wait4);
	printf("wait4: %ld\n", u.ru_utime.tv_sec);
	show("pread", "/proc/self/stat", SYS_pread64);
	show("thread", "/proc/thread-self/stat", SYS_read);
	dprintf(creat("copy", 0444), "%s", line);
	show("copy", "copy", SYS_read);
	if (fork() == 0)
		show("child", "/proc/self/stat", SYS_read);
	wait(NULL);
	return 0;
}
