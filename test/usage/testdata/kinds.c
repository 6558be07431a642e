// kinds NAME: makes one kind of state, and creates the file "ready". When the file "go" exists, it checks that
// state, and prints "whole". kinds forbid COMMAND runs a command whose clone cannot make a user namespace.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/io_uring.h>
#include <linux/seccomp.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/sem.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#define MUST(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s is false (%m)\n", __LINE__, #x), _exit(1)))

static void await(const char *file) {
	while (access(file, F_OK)) usleep(10000);
}

static void saved(void) { MUST(!close(creat("ready", 0644))), await("go"); }

static void expect(int fd, const char *text) {
	char b[64] = "";
	MUST(read(fd, b, sizeof b - 1) == (ssize_t)strlen(text) && !strcmp(b, text));
}

static void sockets(void) {
	struct sockaddr_un path = {AF_UNIX, "listener"}, box = {AF_UNIX, "box"};
	struct sockaddr_in udp = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {0}}, from, own;
	socklen_t n = sizeof udp;
	int listener = socket(AF_UNIX, SOCK_STREAM, 0), fresh = socket(AF_UNIX, SOCK_STREAM, 0), packets[2];
	int in = socket(AF_INET, SOCK_DGRAM, 0), out = socket(AF_INET, SOCK_DGRAM, 0), inbox = socket(AF_UNIX, SOCK_DGRAM, 0), outbox = socket(AF_UNIX, SOCK_DGRAM, 0);
	MUST(!bind(listener, &path, sizeof path) && !listen(listener, 3) && !chmod("listener", 0640));
	MUST(!bind(in, &udp, n) && !getsockname(in, &udp, &n) && !connect(out, &udp, n) && !getsockname(out, &own, &n));
	MUST(!bind(inbox, &box, sizeof box) && !connect(outbox, &box, sizeof box) && !socketpair(AF_UNIX, SOCK_SEQPACKET, 0, packets));
	int senders[] = {out, outbox, packets[0]}, receivers[] = {in, inbox, packets[1]};
	for (int i = 0; i < 3; i++) MUST(write(senders[i], "one", 3) == 3 && write(senders[i], "two", 3) == 3);
	MUST(!setsockopt(in, SOL_SOCKET, SO_RCVBUF, &(int){20000}, 4) && !setsockopt(in, IPPROTO_IP, IP_MTU_DISCOVER, &(int){IP_PMTUDISC_DO}, 4));
	struct sockaddr_in tcp = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	int server = socket(AF_INET, SOCK_STREAM, IPPROTO_MPTCP), client = socket(AF_INET, SOCK_STREAM, IPPROTO_MPTCP), served;
	if (server < 0) server = socket(AF_INET, SOCK_STREAM, 0), client = socket(AF_INET, SOCK_STREAM, 0); // as Go does
	MUST(!bind(server, &tcp, n) && !listen(server, 1) && !getsockname(server, &tcp, &n));
	MUST(!setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, 4) && !connect(client, &tcp, n) && (served = accept(server, NULL, NULL)) > 0);
	saved();
	MUST(write(client, "tcp", 3) == 3), expect(served, "tcp");
	struct stat st;
	int size;
	MUST(!getsockopt(in, IPPROTO_IP, IP_MTU_DISCOVER, &size, &(socklen_t){4}) && size == IP_PMTUDISC_DO);
	MUST(!connect(fresh, &path, sizeof path) && accept(listener, NULL, NULL) > 0 && !stat("listener", &st) && st.st_mode == (S_IFSOCK | 0640));
	MUST(!getsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &size, &(socklen_t){4}) && size == 0);
	struct ucred peer;
	MUST(!getsockopt(fresh, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof peer}) && peer.pid == getpid());
	MUST(recvfrom(in, &size, 1, MSG_PEEK, &from, &n) == 1 && from.sin_port == own.sin_port);
	MUST(!getsockopt(in, SOL_SOCKET, SO_RCVBUF, &size, &(socklen_t){4}) && size == 40000);
	for (int i = 0; i < 3; i++) MUST(write(senders[i], "3", 1) == 1), expect(receivers[i], "one"), expect(receivers[i], "two"), expect(receivers[i], "3");
}

static void set_option(int fd, int level, int name, int value) { MUST(!setsockopt(fd, level, name, &value, sizeof value)); }

static int option(int fd, int level, int name) {
	int value = -1;
	getsockopt(fd, level, name, &value, &(socklen_t){sizeof value});
	return value;
}

// Sockets keep rare options, their whole names, and what shutdown has closed.
static void options(void) {
	enum { BUF_LOCK = 72 };
	struct sockaddr_un names[] = {{AF_UNIX, "bound"}, {AF_UNIX, "\0padded\0name"}};
	struct sockaddr_in foreign = {AF_INET, 0, {inet_addr("192.0.2.1")}, {0}};
	int udp = socket(AF_INET, SOCK_DGRAM, 0), tcp = socket(AF_INET, SOCK_STREAM, 0), bound[2], deaf[2], mute[2];
	for (int i = 0; i < 2; i++) MUST(!bind(bound[i] = socket(AF_UNIX, SOCK_STREAM, 0), &names[i], sizeof *names));
	MUST(!socketpair(AF_UNIX, SOCK_DGRAM, 0, deaf) && !shutdown(deaf[0], SHUT_RD));
	MUST(!socketpair(AF_UNIX, SOCK_DGRAM, 0, mute) && write(mute[0], "last", 4) == 4 && !shutdown(mute[0], SHUT_WR));
	set_option(udp, IPPROTO_IP, IP_FREEBIND, 1);
	MUST(!bind(udp, &foreign, sizeof foreign));
	set_option(udp, IPPROTO_IP, IP_FREEBIND, 0);
	set_option(tcp, SOL_SOCKET, SO_SNDBUF, 30000);
	set_option(tcp, IPPROTO_TCP, TCP_MAXSEG, 900);
	setsockopt(udp, SOL_SOCKET, BUF_LOCK, &(int){2}, 4); // since Linux 5.15
	setsockopt(udp, SOL_SOCKET, SO_MARK, &(int){7}, 4);  // only for root
	int locks = option(udp, SOL_SOCKET, BUF_LOCK), mark = option(udp, SOL_SOCKET, SO_MARK);
	saved();
	MUST(option(udp, SOL_SOCKET, BUF_LOCK) == locks && option(udp, SOL_SOCKET, SO_MARK) == mark && !option(udp, IPPROTO_IP, IP_FREEBIND));
	MUST(option(tcp, IPPROTO_TCP, TCP_MAXSEG) == 900 && (locks < 0 || option(tcp, SOL_SOCKET, SO_SNDBUF) == 60000));
	for (int i = 0; i < 2; i++) MUST(!listen(bound[i], 1) && !connect(socket(AF_UNIX, SOCK_STREAM, 0), &names[i], sizeof *names));
	MUST(send(mute[0], "x", 1, MSG_NOSIGNAL) < 0 && errno == EPIPE && poll(&(struct pollfd){deaf[0], POLLRDHUP}, 1, 0) == 1);
	expect(mute[1], "last");
}

// Root passes a socket with SO_MARK to a command, which may lack the right to set that.
static void marked(char **command) {
	set_option(socket(AF_INET, SOCK_DGRAM, 0), SOL_SOCKET, SO_MARK, 7);
	MUST(!execvp(*command, command));
}

static sigset_t blocked(int sig) {
	sigset_t set;
	MUST(!sigemptyset(&set) && !sigaddset(&set, sig) && !sigprocmask(SIG_BLOCK, &set, NULL));
	return set;
}

static void fifo(void) {
	MUST(!mkfifo("fifo", 0600));
	int in = open("fifo", O_RDONLY | O_NONBLOCK), out = open("fifo", O_WRONLY);
	sigset_t set = blocked(SIGUSR1);
	MUST(write(out, "one", 3) == 3 && !fcntl(in, F_SETOWN, getpid()) && !fcntl(in, F_SETSIG, SIGUSR1) && !fcntl(in, F_SETFL, O_ASYNC | O_NONBLOCK));
	saved();
	siginfo_t si;
	int again = open("fifo", O_WRONLY);
	MUST(sigtimedwait(&set, &si, &(struct timespec){0}) < 0 && write(again, "two", 3) == 3 && sigwaitinfo(&set, &si) > 0 && si.si_fd == in);
	MUST(!close(out) && !close(again)), expect(in, "onetwo"), expect(in, "");
}

// The kernel arms an interval timer again only when its signal is taken.
static void timers(void) {
	int expired = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK), beat = timerfd_create(CLOCK_MONOTONIC, 0), date = timerfd_create(CLOCK_REALTIME, 0);
	time_t due = time(NULL) + 5000;
	sigset_t set = blocked(SIGALRM);
	MUST(!timerfd_settime(expired, 0, &(struct itimerspec){{0}, {0, 1}}, NULL) && !timerfd_settime(beat, 0, &(struct itimerspec){{0, 1000000}, {0, 1}}, NULL));
	MUST(!timerfd_settime(date, TFD_TIMER_ABSTIME, &(struct itimerspec){{0}, {due}}, NULL) && !setitimer(ITIMER_REAL, &(struct itimerval){{0, 1000}, {0, 1}}, NULL));
	usleep(50000), saved();
	long ticks;
	struct itimerspec left;
	MUST(read(expired, &ticks, 8) == 8 && ticks == 1 && read(beat, &ticks, 8) == 8 && ticks >= 50 && read(beat, &ticks, 8) == 8);
	MUST(!timerfd_gettime(date, &left) && labs(time(NULL) + left.it_value.tv_sec - due) < 30);
	for (int i = 0; i < 3; i++) MUST(sigtimedwait(&set, NULL, &(struct timespec){20}) == SIGALRM);
}

// Parent and child each change, drop and add a page after fork. They share the rest.
static void children(void) {
	enum { PAGE = 4096, PAGES = 2048 };
	char (*m)[PAGE] = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), line[99];
	madvise(m, PAGES * PAGE, MADV_NOHUGEPAGE);
	for (int i = 2; i < PAGES; i++) m[i][0] = i;
	pid_t child = fork();
	int me = !child, shared = 0;
	m[me][0] = m[2 + me][0] = 100, MUST(!madvise(m[4 + me], PAGE, MADV_DONTNEED));
	int pidfd = child ? syscall(SYS_pidfd_open, child, 0) : creat("forked", 0600);
	child ? await("forked"), saved() : await("end");
	for (int i = 0; i < PAGES; i++) MUST(m[i][0] == (i == me || i == 2 + me ? 100 : i == 4 + me || i < 2 ? 0 : (char)i));
	if (!child) _exit(9);
	for (FILE *f = fopen("/proc/self/smaps_rollup", "r"); fgets(line, sizeof line, f);) sscanf(line, "Shared_Dirty: %d", &shared);
	siginfo_t si;
	MUST(creat("end", 0600) > 0 && shared > 8000 && !waitid(P_PIDFD, pidfd, &si, WEXITED) && si.si_status == 9);
}

// The parent has waited for the stop of only one child.
static void stops(void) {
	pid_t child[2];
	siginfo_t si;
	for (int i = 0; i < 2; i++) {
		if (!(child[i] = fork())) raise(SIGSTOP), _exit(0);
		MUST(!waitid(P_PID, child[i], &si, WSTOPPED | (i ? WNOWAIT : 0)));
	}
	saved(), usleep(100000);
	MUST(waitpid(child[1], NULL, WUNTRACED) == child[1] && !waitpid(child[0], NULL, WUNTRACED | WNOHANG));
	for (int i = 0; i < 2; i++) MUST(!kill(child[i], SIGCONT) && wait(NULL) == child[i]);
}

// The parent has taken the signals about a child that was continued, and about one that has ended. It has waited for neither.
static void continued(void) {
	sigset_t set = blocked(SIGCHLD), pending;
	siginfo_t si;
	MUST(signal(SIGCHLD, exit) != SIG_ERR); // a change to SIG_DFL would drop a pending signal
	pid_t child = fork(), ended;
	if (!child) await("end"), _exit(0);
	MUST(!kill(child, SIGSTOP) && sigwaitinfo(&set, &si) > 0 && !kill(child, SIGCONT) && sigwaitinfo(&set, &si) > 0 && si.si_code == CLD_CONTINUED);
	if (!(ended = fork())) _exit(0);
	MUST(sigwaitinfo(&set, &si) > 0), saved();
	int status;
	MUST(!sigpending(&pending) && !sigismember(&pending, SIGCHLD));
	MUST(waitpid(child, &status, WCONTINUED | WNOHANG) == child && WIFCONTINUED(status) && waitpid(ended, NULL, WNOHANG) == ended);
	MUST(!close(creat("end", 0600)) && waitpid(child, &status, WUNTRACED) == child && status == 0);
}

// A child keeps making siblings, also when their parent is frozen already. None may be missing.
static void siblings(void) {
	int born[2];
	MUST(!pipe(born));
	for (int i = 0; i < 8; i++)
		if (!fork()) close(born[1]), await("go"), _exit(0); // the freeze of these takes time
	if (!fork()) {
		for (close(creat("ready", 0644)); access("go", F_OK); usleep(5000)) {
			pid_t sibling = syscall(SYS_clone, CLONE_PARENT | SIGCHLD, 0, 0, 0, 0);
			sibling ? MUST(write(born[1], &sibling, 4) == 4) : _exit(0);
		}
		_exit(0);
	}
	close(born[1]);
	for (pid_t child; read(born[0], &child, 4) == 4;) MUST(waitpid(child, NULL, 0) == child);
	while (wait(NULL) > 0);
}

static void ring(void) {
	struct io_uring_params p = {0};
	int fd = syscall(SYS_io_uring_setup, 8, &p);
	char *q = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	struct io_uring_sqe *entries = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, IORING_OFF_SQES);
	MUST(fd > 0);
	for (unsigned i = 0; i < 50; i++) {
		if (i == 21) saved();
		entries[i % 8].user_data = i, ((unsigned *)(q + p.sq_off.array))[i % 8] = i % 8, ++*(unsigned *)(q + p.sq_off.tail);
		MUST(syscall(SYS_io_uring_enter, fd, 1, 1, IORING_ENTER_GETEVENTS, NULL, 0) == 1 && ((struct io_uring_cqe *)(q + p.cq_off.cqes))[i % 16].user_data == i);
		++*(unsigned *)(q + p.cq_off.head);
	}
}

static void names(void) {
	int linked = open("first", O_RDWR | O_CREAT, 0600), late = open(".", O_TMPFILE | O_RDWR, 0600), readOnly = creat("fixed", 0444);
	MUST(!link("first", "second") && !unlink("first") && pwrite(late, "end", 3, 8 << 20) == 3 && !futimens(late, (struct timespec[]){{4}, {5}}));
	saved();
	struct stat st;
	char path[32];
	sprintf(path, "/proc/self/fd/%d", late);
	MUST(write(linked, "a", 1) == 1 && write(readOnly, "b", 1) == 1 && !linkat(AT_FDCWD, path, AT_FDCWD, "late", AT_SYMLINK_FOLLOW));
	MUST(!stat("late", &st) && st.st_atime == 4 && st.st_mtime == 5 && st.st_blocks < 8192 && !stat("fixed", &st) && !(st.st_mode & 0222));
	expect(open("second", O_RDONLY), "a"), expect(open("fixed", O_RDONLY), "b");
}

// rewrite counts in a file, in a mapping, and in a log that it reads through a mapping. It then waits for "end".
static void rewrite(void) {
	int file = open("file", O_RDWR | O_CREAT, 0600), array = open("array", O_RDWR | O_CREAT, 0600), log = open("log", O_WRONLY | O_CREAT | O_APPEND, 0600);
	char *m = mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_SHARED, array, 0), *seen = mmap(NULL, 9, PROT_READ, MAP_SHARED, open("log", O_RDONLY), 0), c;
	MUST(write(file, "n=0", 3) == 3 && write(array, "0", 1) == 1 && !close(array) && write(log, "a", 1) == 1);
	saved();
	MUST(pread(file, &c, 1, 2) == 1 && ++c == '1' && pwrite(file, &c, 1, 2) == 1 && ++*m == '1' && write(log, "b", 1) == 1 && !strcmp(seen, "ab"));
	MUST(!close(creat("counted", 0600))), await("end");
}

static long ms(clockid_t clock) {
	struct timespec t;
	MUST(!clock_gettime(clock, &t));
	return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

// clocks waits again and again. No wait ends early, and no clock goes back or leaps by minutes. Its
// namespaces hide no user.
static void clocks(void) {
	int epoll = epoll_create1(0);
	for (close(creat("ready", 0644)); access("go", F_OK);) {
		long was[] = {ms(CLOCK_MONOTONIC), ms(CLOCK_BOOTTIME), ms(CLOCK_REALTIME)};
		MUST(!epoll_wait(epoll, &(struct epoll_event){0}, 1, 1000));
		long now[] = {ms(CLOCK_MONOTONIC), ms(CLOCK_BOOTTIME), ms(CLOCK_REALTIME)};
		for (int i = 0; i < 3; i++) MUST(now[i] - was[i] > 800 && now[i] - was[i] < 300000);
	}
	struct stat root;
	MUST(!stat("/", &root) && root.st_uid == 0);
}

static void settings(void) {
	int filter = open("/proc/self/coredump_filter", O_WRONLY);
	MUST(write(filter, "0x11", 4) == 4 && !close(filter));
	MUST(!prctl(PR_MCE_KILL, PR_MCE_KILL_SET, PR_MCE_KILL_LATE, 0, 0)), saved();
	MUST(prctl(PR_MCE_KILL_GET, 0, 0, 0, 0) == PR_MCE_KILL_LATE);
	expect(open("/proc/self/coredump_filter", O_RDONLY), "00000011\n");
}

// describe writes what fcntl, fstat and the line "settime flags" of fdinfo show.
static void describe(int fd, char text[200]) {
	char line[100];
	struct stat st;
	int settime = 0;
	sprintf(line, "/proc/self/fdinfo/%d", fd);
	FILE *info = fopen(line, "r");
	while (fgets(line, sizeof line, info)) sscanf(line, "settime flags: %d", &settime);
	MUST(!fclose(info) && !fstat(fd, &st));
	sprintf(text, "fd %d: flags %o, owner %d, signal %d, seals %d, mode %o, settime %d", fd, fcntl(fd, F_GETFL), fcntl(fd, F_GETOWN),
		fcntl(fd, F_GETSIG), fcntl(fd, F_GET_SEALS), st.st_mode, settime);
}

static void controls(void) {
	enum { REMOVED = 2, MEMFD, BEAT, DEADLINE, NAMED, DIRECTORY, ALL };
	int fds[ALL] = {[REMOVED] = open("removed", O_RDWR | O_CREAT, 0600), memfd_create("m", 0), timerfd_create(CLOCK_MONOTONIC, 0),
		timerfd_create(CLOCK_BOOTTIME, 0), open("out", O_RDONLY | O_NOFOLLOW), open(".", O_DIRECTORY)};
	char was[ALL][200], now[200];
	MUST(!pipe(fds) && !unlink("removed") && !fchmod(fds[REMOVED], 07750) && !fcntl(fds[MEMFD], F_SETFL, O_APPEND));
	MUST(!timerfd_settime(fds[BEAT], 0, &(struct itimerspec){{900}, {900}}, NULL));
	MUST(!timerfd_settime(fds[DEADLINE], TFD_TIMER_ABSTIME, &(struct itimerspec){{0}, {1 << 30}}, NULL));
	for (int i = 0; i < DIRECTORY; i++) MUST(!fcntl(fds[i], F_SETOWN, getpid()) && !fcntl(fds[i], F_SETSIG, SIGRTMIN + i));
	for (int i = 0; i < ALL; i++) describe(fds[i], was[i]);
	saved();
	for (int i = 0; i < ALL; i++) {
		describe(fds[i], now);
		if (strcmp(now, was[i])) printf("%s was %s\n", now, was[i]);
	}
}

// A child in the group of its parent was stopped by SIGTSTP.
static void suspended(void) {
	siginfo_t si;
	if (fork()) {
		wait(NULL);
		return;
	}
	MUST(!setpgid(0, 0) && signal(SIGTSTP, SIG_DFL) != SIG_ERR);
	pid_t child = fork();
	if (!child) _exit(raise(SIGTSTP));
	MUST(!waitid(P_PID, child, &si, WSTOPPED | WNOWAIT));
	saved();
	MUST(!waitid(P_PID, child, &si, WSTOPPED) && !kill(child, SIGKILL) && si.si_status == SIGTSTP);
	_exit(0);
}

static const struct sockaddr_un sssd_address = {AF_UNIX, "/var/lib/sss/pipes/nss"};

// sssd plays that service for one client, and answers when the file "answer" exists.
static void sssd(void) {
	int listener = socket(AF_UNIX, SOCK_STREAM, 0);
	umask(0);
	MUST(!bind(listener, &sssd_address, sizeof sssd_address) && !listen(listener, 1) && !close(creat("listens", 0644)));
	int client = accept(listener, NULL, NULL);
	await("answer");
	MUST(write(client, "name", 4) == 4);
	expect(client, "");
}

// lookup plays the library of SSSD. That renews a cache without a name, and a connection that has hung up.
static void lookup(void) {
	struct stat st;
	struct pollfd service = {socket(AF_UNIX, SOCK_STREAM, 0), POLLIN};
	int cache = open("/var/lib/sss/mc/passwd", O_RDONLY);
	char *entries = mmap(NULL, 3, PROT_READ, MAP_SHARED, cache, 0);
	MUST(!connect(service.fd, &sssd_address, sizeof sssd_address) && !close(creat("ready", 0644)) && poll(&service, 1, 300000) == 1);
	expect(service.fd, "name");
	MUST(!close(creat("answered", 0644)));
	await("go");
	MUST(!strcmp(entries, "old") && !fstat(cache, &st) && st.st_nlink == 0 && poll(&service, 1, 0) == 1 && service.revents & POLLHUP);
}

static void semaphore(void) {
	int id = semget(IPC_PRIVATE, 1, 0600);
	MUST(!semop(id, &(struct sembuf){0, 1, 0}, 1)), saved(), MUST(!semctl(id, 0, IPC_RMID));
}

static void table(void) {
	if (!syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0)) await("go"), _exit(0);
	saved(), wait(NULL);
}

static void attribute(void) { MUST(!fsetxattr(open("/tmp", O_TMPFILE | O_RDWR, 0600), "user.a", "b", 1, 0)), saved(); }

static void corked(void) {
	struct sockaddr_in own = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {0}};
	socklen_t n = sizeof own;
	int fd = socket(AF_INET, SOCK_DGRAM, 0);
	MUST(!bind(fd, &own, n) && !getsockname(fd, &own, &n) && !connect(fd, &own, n) && send(fd, "one", 3, MSG_MORE) == 3), saved();
	MUST(write(fd, "two", 3) == 3), expect(fd, "onetwo");
}

// wait4 gives the CPU time that a zombie has used before the checkpoint.
static void zombie(void) {
	struct rusage u;
	pid_t child = fork();
	while (!child) if (clock() > 200000) _exit(0);
	MUST(!syscall(SYS_waitid, P_PID, child, NULL, WEXITED | WNOWAIT, NULL)), saved();
	MUST(wait4(child, NULL, 0, &u) == child && (u.ru_utime.tv_sec || u.ru_stime.tv_sec || u.ru_utime.tv_usec + u.ru_stime.tv_usec > 190000));
}

// The test dates its checkpoint 30 s back.
static void deadline(void) {
	struct itimerspec due = {0};
	int fd = timerfd_create(CLOCK_MONOTONIC, 0);
	clock_gettime(CLOCK_MONOTONIC, &due.it_value), due.it_value.tv_sec += 1000;
	MUST(!timerfd_settime(fd, TFD_TIMER_ABSTIME, &due, NULL));
	struct itimerspec period = {{1000}, {1000}}; // these two keep in step with the clock too
	int beat = timerfd_create(CLOCK_MONOTONIC, 0);
	timer_t timer;
	MUST(!timer_create(CLOCK_MONOTONIC, NULL, &timer) && !timer_settime(timer, 0, &period, NULL) && !timerfd_settime(beat, 0, &period, NULL)), saved();
	MUST(!timer_gettime(timer, &due) && due.it_value.tv_sec > 700 && due.it_value.tv_sec < 975);
	MUST(!timerfd_gettime(beat, &due) && due.it_value.tv_sec > 700 && due.it_value.tv_sec < 975);
	MUST(!timerfd_gettime(fd, &due) && due.it_value.tv_sec > 700 && due.it_value.tv_sec < 975);
}

// stranger leaves an orphan that has the descriptors of this process.
static void stranger(void) {
	if (!fork()) await(fork() ? "." : "go"), _exit(0);
	wait(NULL);
}

static void event(void) { MUST(syscall(SYS_eventfd, 0) > 0), stranger(), saved(); }

static void network(void) {
	struct sockaddr_in own = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {0}};
	socklen_t n = sizeof own;
	int listener = socket(AF_INET, SOCK_STREAM, 0);
	MUST(!bind(listener, &own, n) && !getsockname(listener, &own, &n) && !listen(listener, 1)), stranger();
	close(listener), close(1);
	MUST(socket(AF_INET, SOCK_STREAM, 0) == 1 && !connect(1, &own, n)), saved(), dup2(2, 1);
}

static void packets(void) { MUST(!pipe2((int[2]){0}, O_DIRECT)), saved(); }

// A message queue without a name looks like a removed file.
static void queue(void) {
	char text[8192];
	int fd = syscall(SYS_mq_open, "kinds", O_RDWR | O_CREAT, 0600, NULL);
	MUST(!syscall(SYS_mq_unlink, "kinds") && !syscall(SYS_mq_timedsend, fd, "one", 3, 0, NULL)), saved();
	MUST(syscall(SYS_mq_timedreceive, fd, text, sizeof text, NULL, NULL) == 3);
}

// Only the rehearsal notices that a restart could not enter this directory.
static void locked(void) {
	MUST(!mkdir("locked", 0700) && open("locked", O_RDONLY) > 0 && !chmod("locked", 0)), saved();
}

static void forbid(char **command) {
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0), BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_clone, 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 16), BPF_JUMP(BPF_JMP | BPF_JSET, CLONE_NEWUSER, 0, 1),
		BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | EPERM), BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
	struct sock_fprog filter = {6, code};
	MUST(!syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &filter) && !execvp(*command, command));
}

int main(int argc, char **argv) {
	if (!strcmp(argv[1], "forbid")) forbid(argv + 2);
	if (!strcmp(argv[1], "marked")) marked(argv + 2);
#define KIND(name) if (!strcmp(argv[1], #name)) return name(), puts("whole") < 0;
	KIND(sockets) KIND(fifo) KIND(timers) KIND(children) KIND(ring) KIND(names) KIND(rewrite) KIND(clocks) KIND(settings)
	KIND(stops) KIND(continued) KIND(siblings) KIND(attribute) KIND(semaphore) KIND(table) KIND(corked) KIND(packets) KIND(locked)
	KIND(zombie) KIND(event) KIND(network) KIND(deadline) KIND(queue) KIND(options) KIND(controls) KIND(suspended)
	KIND(sssd) KIND(lookup)
	return 2;
}
