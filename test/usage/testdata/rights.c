// A job whose child gives up rights in the way that the argument names. Each task describes its rights before
// the checkpoint, and again when the file go exists. The job prints "same", or what has changed.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/landlock.h>
#include <linux/seccomp.h>
#include <linux/securebits.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define MUST(x) ((x) ? (void)0 : (perror(#x), exit(2)))
#define IS(name) (strcmp(how, name) == 0)

enum { GET_MDWE = 66, SET_MDWE = 65 };

static const char *how;
static pthread_barrier_t both;
static void *view;    // a read-only mapping of memory that the parent writes
static int unnamed;   // a read-only descriptor of a removed file
static int sealed;    // a memfd
static int changed;

static void describe(char *out) {
	char line[256];
	FILE *status = fopen("/proc/thread-self/status", "r");
	MUST(status);
	for (*out = 0; fgets(line, sizeof line, status);)
		if (!strncmp(line + 1, "id:", 3) && strchr("UG", *line)) strcat(out, line);
		else if (!strncmp(line, "Groups", 6) || !strncmp(line, "Cap", 3) || !strncmp(line, "NoNew", 5)) strcat(out, line);
	fclose(status);
	struct rlimit files;
	MUST(getrlimit(RLIMIT_NOFILE, &files) == 0);
	sprintf(line, "/proc/self/fd/%d", unnamed);
	sprintf(out + strlen(out), "securebits %#x dumpable %d mdwe %d files %lu mprotect %d reopen %d seals %#x\n", prctl(PR_GET_SECUREBITS), prctl(PR_GET_DUMPABLE),
		prctl(GET_MDWE, 0, 0, 0, 0), files.rlim_max, mprotect(view, 4096, PROT_READ | PROT_WRITE), faccessat(AT_FDCWD, line, W_OK, AT_EACCESS), fcntl(sealed, F_GET_SEALS));
	int death;
	MUST(prctl(PR_GET_PDEATHSIG, &death) == 0);
	sprintf(out + strlen(out), "nice %d policy %d io %ld death %d speculation %d\n", getpriority(PRIO_PROCESS, 0), sched_getscheduler(0),
		syscall(SYS_ioprio_get, 1, 0), death, prctl(PR_GET_SPECULATION_CTRL, PR_SPEC_STORE_BYPASS, 0, 0, 0));
}

static void compare(int announces) {
	char before[2048], after[2048];
	pthread_barrier_wait(&both);
	describe(before);
	pthread_barrier_wait(&both);
	if (announces) MUST(close(creat("ready", 0644)) == 0);
	while (access("go", F_OK)) usleep(20000);
	describe(after);
	if (strcmp(before, after)) changed = printf("before:\n%safter:\n%s", before, after);
}

static void set_caps(unsigned effective, unsigned permitted, unsigned inheritable) {
	struct __user_cap_data_struct sets[2] = {{effective, permitted, inheritable}};
	MUST(syscall(SYS_capset, &(struct __user_cap_header_struct){_LINUX_CAPABILITY_VERSION_3}, sets) == 0);
}

// second uses plain system calls, which change only its own thread.
static void *second(void *unused) {
	const unsigned kill = 1 << CAP_KILL, raw = 1 << CAP_NET_RAW;
	if (IS("drop")) {
		MUST(syscall(SYS_setgroups, 2, (gid_t[]){7, 9}) == 0 && syscall(SYS_setresgid, 71, 71, 71) == 0);
		MUST(prctl(PR_CAPBSET_DROP, CAP_SYS_BOOT) == 0 && prctl(PR_SET_SECUREBITS, SECBIT_NOROOT | SECBIT_NOROOT_LOCKED | SECBIT_NO_SETUID_FIXUP) == 0);
		MUST(syscall(SYS_setresuid, 70, 70, 70) == 0);
		syscall(SYS_setfsuid, 72), syscall(SYS_setfsgid, 73);
		set_caps(kill, kill | raw, raw);
		MUST(prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_NET_RAW, 0, 0) == 0);
		MUST(sched_setscheduler(0, SCHED_BATCH, &(struct sched_param){0}) == 0 && nice(1) != -1 && syscall(SYS_ioprio_set, 1, 0, 2 << 13 | 7) == 0);
		MUST(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0);
		prctl(PR_SET_SPECULATION_CTRL, PR_SPEC_STORE_BYPASS, PR_SPEC_FORCE_DISABLE, 0, 0); // not on every processor
		pthread_barrier_wait(&both);
	}
	MUST(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
	if (IS("landlock")) {
		int rules = syscall(SYS_landlock_create_ruleset, &(struct landlock_ruleset_attr){LANDLOCK_ACCESS_FS_MAKE_FIFO}, 8, 0);
		if (rules < 0) puts("no Landlock"), fflush(stdout);
		else MUST(syscall(SYS_landlock_restrict_self, rules, 0) == 0 && close(rules) == 0);
	}
	if (IS("seccomp")) MUST(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){1, &(struct sock_filter)BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)}) == 0);
	if (IS("chroot")) MUST(unshare(CLONE_FS) == 0 && chroot(".") == 0);
	if (IS("directory")) MUST(unshare(CLONE_FS) == 0);
	if (IS("descriptors")) MUST(unshare(CLONE_FILES) == 0);
	if (IS("namespace")) MUST(unshare(CLONE_NEWUTS) == 0);
	if (IS("chroot")) { // there is no /proc to read
		pthread_barrier_wait(&both), pthread_barrier_wait(&both);
		for (;;) pause();
	}
	compare(0);
	return NULL;
}

int main(int argc, char **argv) {
	how = argv[1];
	int fd = open("removed", O_RDWR | O_CREAT, 0644), status;
	MUST(fd >= 0 && ftruncate(fd, 4096) == 0 && (unnamed = open("removed", O_RDONLY)) >= 0 && unlink("removed") == 0);
	void *writable = mmap(NULL, 4096, PROT_WRITE, MAP_SHARED, fd, 0);
	MUST(writable != MAP_FAILED && (view = mmap(NULL, 4096, PROT_READ, MAP_SHARED, unnamed, 0)) != MAP_FAILED && close(fd) == 0);
	MUST((sealed = memfd_create("sealed", MFD_ALLOW_SEALING)) >= 0 && write(sealed, "x", 1) == 1 && fcntl(sealed, F_ADD_SEALS, F_SEAL_WRITE) == 0);
	if (fork()) {
		MUST(wait(&status) > 0);
		return status != 0;
	}
	pthread_t thread;
	MUST(munmap(writable, 4096) == 0 && setrlimit(RLIMIT_NOFILE, &(struct rlimit){100, 200}) == 0);
	prctl(SET_MDWE, 1, 0, 0, 0); // since Linux 6.3
	MUST(pthread_barrier_init(&both, NULL, 2) == 0 && pthread_create(&thread, NULL, second, NULL) == 0);
	if (IS("drop")) {
		MUST(syscall(SYS_setgroups, 0, NULL) == 0 && syscall(SYS_setresgid, 65534, 65534, 65534) == 0 && syscall(SYS_setresuid, 65534, 65534, 65534) == 0);
		pthread_barrier_wait(&both); // each change of IDs makes the process undumpable
		MUST(prctl(PR_SET_DUMPABLE, 1) == 0);
	}
	compare(1);
	MUST(pthread_join(thread, NULL) == 0);
	if (!changed) puts("same");
	return changed != 0;
}
