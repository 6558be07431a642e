// occupy PID leaves a sleeping process with that PID, and prints "taken". It fails if the PID is in use.
#include <linux/sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int main(int argc, char **argv) {
	if (argc != 2) return 2;
	pid_t pid = atoi(argv[1]);
	struct clone_args args = {.exit_signal = SIGCHLD, .set_tid = (uintptr_t)&pid, .set_tid_size = 1};
	long child = syscall(SYS_clone3, &args, sizeof args);
	if (child < 0) {
		perror("clone3");
		return 1;
	}
	if (child == 0) {
		for (int fd = 0; fd < 3; fd++) close(fd);
		for (;;) pause();
	}
	puts("taken");
	return 0;
}
