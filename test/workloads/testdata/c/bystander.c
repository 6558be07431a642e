/*
 * bystander HOW: a parent that stays at home while its child moves. It writes the PIDs of both to
 * the file HOW.pids, and waits in the way that HOW names. The child ends that wait when the file
 * HOW.go exists, and exits when HOW.end exists.
 */
#include "work.h"
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/select.h>
#include <sys/socket.h>

static const char *how;
static int pair[2];
static char large[1 << 20];
static volatile sig_atomic_t signalled;

static void on_usr1(int sig) { signalled = sig; }

static int is(const char *name) { return strcmp(how, name) == 0; }

static char *file(const char *suffix)
{
	static char path[64];
	snprintf(path, sizeof path, "%s.%s", how, suffix);
	return path;
}

static void await(const char *suffix)
{
	while (access(file(suffix), F_OK) != 0)
		nap(10000);
}

/* A stop would end this read after the first half of the record. */
static void *read_record(void *unused)
{
	char b[8];
	CHECK(read(pair[0], b, sizeof b) == sizeof b);
	return unused;
}

int main(int argc, char **argv)
{
	int whole = 8, st;
	sigset_t usr1, none;
	pthread_t reader;
	CHECK(argc == 2);
	how = argv[1];
	CHECK(prctl(PR_SET_NAME, how) == 0);
	sigemptyset(&usr1);
	sigemptyset(&none);
	signal(SIGUSR1, on_usr1);
	sigaddset(&usr1, SIGUSR1);
	CHECK(sigprocmask(SIG_BLOCK, &usr1, NULL) == 0);
	CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0);
	CHECK(setsockopt(pair[0], SOL_SOCKET, SO_RCVLOWAT, &whole, sizeof whole) == 0);
	CHECK(is("epoll") || is("poll") || is("select") || write(pair[1], "1234", 4) == 4);
	pid_t child = fork();
	if (child == 0) {
		CHECK(prctl(PR_SET_NAME, "child") == 0);
		await("go");
		CHECK(!is("write") || recv(pair[1], large, sizeof large, MSG_WAITALL) == sizeof large);
		CHECK(write(pair[1], "5678", 4) == 4 && kill(getppid(), SIGUSR1) == 0);
		await("end");
		_exit(work_bad != 0);
	}
	if (is("undumpable"))
		CHECK(prctl(PR_SET_DUMPABLE, 0) == 0);
	if (is("thread"))
		CHECK(pthread_create(&reader, NULL, read_record, NULL) == 0);
	int fd = creat(file("pids"), 0644);
	dprintf(fd, "%d %d\n", getpid(), child);
	close(fd);
	if (is("read"))
		read_record(NULL);
	if (is("sigtimedwait"))
		CHECK(sigtimedwait(&usr1, NULL, &(struct timespec){.tv_sec = 3600}) == SIGUSR1);
	if (is("epoll")) {
		struct epoll_event e = {.events = EPOLLIN};
		int ep = epoll_create1(0);
		CHECK(epoll_ctl(ep, EPOLL_CTL_ADD, pair[0], &e) == 0 && epoll_wait(ep, &e, 1, 3600000) == 1);
	}
	if (is("write"))
		CHECK(write(pair[0], large, sizeof large) == sizeof large);
	if (is("sigsuspend"))
		CHECK(sigsuspend(&none) == -1 && signalled);
	if (is("poll"))
		CHECK(poll(&(struct pollfd){.fd = pair[0], .events = POLLIN}, 1, 3600000) == 1);
	if (is("select")) {
		fd_set set;
		FD_ZERO(&set);
		FD_SET(pair[0], &set);
		CHECK(select(pair[0] + 1, &set, NULL, NULL, NULL) == 1);
	}
	if (is("sleep"))
		CHECK(sigprocmask(SIG_SETMASK, &none, NULL) == 0 && sleep(3600) > 0 && signalled);
	while (is("busy") && access(file("go"), F_OK) != 0)
		CHECK(getrandom(large, sizeof large, 0) == sizeof large);
	if (is("recvmsg")) { /* no detour can continue this call */
		struct msghdr m = {.msg_iov = &(struct iovec){large, 8}, .msg_iovlen = 1, .msg_control = large + 64, .msg_controllen = 64};
		CHECK(recvmsg(pair[0], &m, MSG_WAITALL) == 8);
	}
	if (is("waitid")) {
		siginfo_t si;
		CHECK(waitid(P_PID, child, &si, WEXITED | WNOWAIT) == 0);
	}
	CHECK(waitpid(child, &st, 0) == child && st == 0);
	if (is("thread"))
		CHECK(pthread_join(reader, NULL) == 0);
	return work_bad != 0;
}
