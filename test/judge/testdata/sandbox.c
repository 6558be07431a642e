// With JUDGE_SANDBOX set, the player runs in a PID namespace, and each actor has a random filter.
#include "player.h"

#include <linux/filter.h>
#include <linux/seccomp.h>

// A call fails if one of these bits is set in this argument. With no bits it always fails.
static const struct { int nr, argument, bits; } rules[] = {
	{SYS_read, 2, 0xfff00}, {SYS_pread64, 3, ~0}, {SYS_readv, 0, 0}, {SYS_writev, 0, 0}, {SYS_openat, 2, O_APPEND | O_TRUNC}, {SYS_openat, 2, O_RDWR},
	{SYS_statx, 0, 0}, {SYS_access, 1, 7}, {SYS_readlink, 0, 0}, {SYS_getdents64, 0, 0}, {SYS_truncate, 0, 0}, {SYS_ftruncate, 0, 0}, {SYS_chmod, 0, 0}, {SYS_renameat2, 0, 0},
	{SYS_link, 0, 0}, {SYS_unlink, 0, 0}, {SYS_utimensat, 0, 0}, {SYS_mkdir, 0, 0}, {SYS_dup, 0, 0}, {SYS_fsync, 0, 0}, {SYS_msync, 0, 0}, {SYS_flock, 0, 0}, {SYS_mmap, 3, MAP_SHARED},
};

// confine installs a filter that depends only on the script and the actor. A race needs all its calls.
void confine(int actor) {
	enum { RULES = sizeof rules / sizeof *rules, STEPS = 5 };
	struct sock_filter code[RULES * STEPS + 1], *at = code;
	uint32_t seed = actor;
	if (!getenv("JUDGE_SANDBOX") || is(&script[lines - 1], 0, "race")) return;
	for (int i = 0; i < lines; i++) seed = hash(seed, script[i].text, strlen(script[i].text));
	for (int i = 0; i < RULES; i++) {
		if ((seed = hash(seed, &i, sizeof i)) >> 8 & 3) continue;
		*at++ = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0);
		*at++ = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, rules[i].nr, rules[i].bits ? 0 : 2, 3);
		*at++ = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 16 + 8 * rules[i].argument);
		*at++ = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, rules[i].bits, 0, 1);
		*at++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (seed >> 16 & 1 ? EPERM : EDOM));
	}
	*at++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){at - code, code})) die("install a filter");
}

// outer_pid returns the PID that a process has in /proc, which is that of the agent.
pid_t outer_pid(int pidfd) {
	char line[64];
	pid_t pid = 0;
	snprintf(line, sizeof line, "/proc/self/fdinfo/%d", pidfd);
	FILE *f = fopen(line, "r");
	if (!f) die(line);
	while (fgets(line, sizeof line, f)) sscanf(line, "Pid: %d", &pid);
	fclose(f);
	return pid;
}
