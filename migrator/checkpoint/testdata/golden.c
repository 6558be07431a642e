// The program of the checkpoints in the directories golden, golden2 and golden3. It needs no library and no vDSO:
//	cc -Os -static -nostdlib -fno-stack-protector -s -Wl,--build-id=none -o golden golden.c
// It was saved while it waited for the file go. So that it runs on every machine, its vDSO was then replaced
// by one without functions, and its registers were cut to those of SSE.
// golden2 is golden with the keys that format 2 adds. golden3 adds a copy of a file, and descriptors of new kinds.
#include <sys/syscall.h>

static long call(long nr, long a, long b, long c) {
	__asm__ volatile("syscall" : "+a"(nr) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
	return nr;
}

void _start(void) {
	static char piped[6];
	static int ends[2];
	long pid = call(SYS_getpid, 0, 0, 0), pause[2] = {0, 10000000};
	call(SYS_pipe, (long)ends, 0, 0);
	call(SYS_write, ends[1], (long)"after\n", 6);
	call(SYS_write, 1, (long)"before\n", 7);
	while (call(SYS_access, (long)"go", 0, 0) != 0) call(SYS_nanosleep, (long)pause, 0, 0);
	call(SYS_write, 1, (long)piped, call(SYS_read, ends[0], (long)piped, 6));
	call(SYS_exit, call(SYS_getpid, 0, 0, 0) == pid ? 42 : 1, 0, 0);
}
