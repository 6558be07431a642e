/*
 * Group 6: many small writes, and what other processes see of them. write(2), pipe(7), tcp(7),
 * send(2), signal(7).
 */
#include "case.h"
#include <sys/resource.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/uio.h>

enum { PIECES = 200, PIECE = 17 }; /* a Unix socket takes some 270 pieces before the writer waits */

/* piece writes the text of write number i to b: PIECE bytes, without a NUL. */
static void piece(char *b, int i)
{
	char text[PIECE + 1];
	snprintf(text, sizeof text, "%016d\n", i);
	memcpy(b, text, PIECE);
}

static void write_pieces(int fd, int from, int n)
{
	char b[PIECE];
	for (int i = from; i < from + n; i++) {
		piece(b, i);
		EQ(write(fd, b, PIECE), PIECE);
	}
}

/* holds_pieces checks text that write_pieces has written. */
static void holds_pieces(const char *text, int from, int n)
{
	char b[PIECE];
	for (int i = 0; i < n; i++) {
		piece(b, from + i);
		IS(memcmp(text + i * PIECE, b, PIECE) == 0, "piece %d is \"%.17s\"", from + i, text + i * PIECE);
	}
}

static void tcp_pair(int fd[2])
{
	struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t n = sizeof a;
	int s = (int)OK(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
	OK(bind(s, (void *)&a, n));
	OK(listen(s, 1));
	OK(getsockname(s, (void *)&a, &n));
	fd[1] = (int)OK(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
	OK(connect(fd[1], (void *)&a, n));
	fd[0] = (int)OK(accept4(s, NULL, NULL, SOCK_CLOEXEC));
	close(s);
}

CASE(small_writes_arrive_whole)
{
	static char got[PIECES * PIECE];
	int fd[2];
	for (int kind = 0; kind < 3; kind++) {
		if (kind == 0)
			OK(pipe2(fd, O_CLOEXEC));
		else if (kind == 1)
			OK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fd));
		else
			tcp_pair(fd);
		write_pieces(fd[1], 0, PIECES);
		EQ(read_all(fd[0], got, sizeof got), 0);
		holds_pieces(got, 0, PIECES);
		close(fd[1]);
		EQ(read(fd[0], got, 1), 0);
		close(fd[0]);
	}
}

CASE(sends_and_writes_keep_their_order)
{
	static char got[PIECES * PIECE];
	char b[PIECE];
	int fd[2];
	tcp_pair(fd);
	for (int i = 0; i < PIECES; i++) {
		piece(b, i);
		struct iovec v = {b, PIECE};
		switch (i / 20 % 3) {
		case 0:
			EQ(send(fd[1], b, PIECE, MSG_NOSIGNAL), PIECE);
			break;
		case 1:
			EQ(write(fd[1], b, PIECE), PIECE);
			break;
		default:
			EQ(writev(fd[1], &v, 1), PIECE);
		}
	}
	EQ(read_all(fd[0], got, sizeof got), 0);
	holds_pieces(got, 0, PIECES);
	close(fd[0]), close(fd[1]);
}

CASE(a_file_has_what_was_written)
{
	static char got[PIECES * PIECE];
	int fd = temp("", 0);
	struct stat st;
	for (int i = 0; i < PIECES; i += 50) {
		write_pieces(fd, i, 50);
		OK(fstat(fd, &st));
		EQ(st.st_size, (i + 50) * PIECE);
		EQ(lseek(fd, 0, SEEK_CUR), (i + 50) * PIECE);
	}
	EQ(pread(fd, got, sizeof got, 0), sizeof got);
	holds_pieces(got, 0, PIECES);
	close(fd);
}

CASE(a_child_sees_earlier_writes)
{
	static char got[100 * PIECE];
	int fd = temp("", 0);
	write_pieces(fd, 0, 100);
	IN_CHILD
	{
		EQ(pread(fd, got, sizeof got, 0), sizeof got);
		holds_pieces(got, 0, 100);
	}
	close(fd);
}

/* A thread learns through shared memory that another one has written, and reads the data. */
static int thread_pipe[2];
static volatile int written;

static void *looks(void *unused)
{
	(void)unused;
	for (int seen_ = 0; seen_ < PIECES;) {
		int n = 0, now = __atomic_load_n(&written, __ATOMIC_ACQUIRE);
		if (now == seen_)
			continue;
		if (ioctl(thread_pipe[0], FIONREAD, &n) < 0 || n < now * PIECE)
			return (void *)(intptr_t)(now * PIECE - n);
		seen_ = now;
	}
	return NULL;
}

CASE(a_thread_sees_earlier_writes)
{
	pthread_t t;
	void *missing;
	written = 0;
	OK(pipe2(thread_pipe, O_CLOEXEC));
	EQ(pthread_create(&t, NULL, looks, NULL), 0);
	for (int i = 0; i < PIECES; i++) {
		write_pieces(thread_pipe[1], i, 1);
		__atomic_store_n(&written, i + 1, __ATOMIC_RELEASE);
	}
	EQ(pthread_join(t, &missing), 0);
	EQ((intptr_t)missing, 0);
	close(thread_pipe[0]), close(thread_pipe[1]);
}

/*
 * If the process has closed the other end itself, the next write must return EPIPE, and not the one
 * after it.
 */
CASE(a_reader_that_is_gone_is_noticed)
{
	int fd[2];
	signal(SIGPIPE, SIG_IGN);
	OK(pipe2(fd, O_CLOEXEC));
	write_pieces(fd[1], 0, 100);
	close(fd[0]);
	hung_up(fd[1]);
	ERR(write(fd[1], "x", 1), EPIPE);
	close(fd[1]);
	OK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fd));
	write_pieces(fd[1], 0, 100);
	shutdown(fd[1], SHUT_WR);
	ERR(write(fd[1], "x", 1), EPIPE);
	close(fd[0]), close(fd[1]);
	signal(SIGPIPE, SIG_DFL);
}

/*
 * The agent updates the CPU time in the page of counts (decision 0006) while the program writes. This
 * must not change the written data.
 */
CASE(cpu_time_changes_no_writes)
{
	static unsigned char b[8000], got[8000];
	struct rusage r;
	struct timespec ts;
	memset(b, 0xff, sizeof b);
	for (int i = 0; i < 20; i++) {
		int fd = temp("", 0), n = 0;
		OK(getrusage(RUSAGE_THREAD, &r));
		OK(getrusage(RUSAGE_SELF, &r));
		OK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &ts));
		for (int64_t until = MONO + 30; MONO < until; n++)
			EQ(write(fd, b, sizeof b), sizeof b);
		OK(lseek(fd, 0, SEEK_SET));
		for (; n > 0; n--) {
			EQ(read_all(fd, got, sizeof got), 0);
			IS(memcmp(got, b, sizeof b) == 0);
		}
		close(fd);
	}
}

/* A program that writes to /dev/null all the time may replace that descriptor by another file. */
CASE(null_is_null_as_long_as_it_is_there)
{
	char b[16] = {0};
	int null = (int)OK(open("/dev/null", O_WRONLY | O_CLOEXEC)), file = temp("", 0), other = (int)OK(dup(null));
	for (int i = 0; i < 5; i++) {
		write_pieces(other, 0, 100);
		IN_CHILD {
			OK(dup2(file, other));
			EQ(write(other, "c", 1), 1);
		}
		write_pieces(other, 0, 100);
		ERR(write(other, (void *)-4096, 100), EFAULT);
		OK(dup2(file, other));
		EQ(write(other, "p", 1), 1);
		OK(dup2(null, other));
		write_pieces(other, 0, 100);
		OK(close(other));
		ERR(write(other, "x", 1), EBADF);
		EQ(dup(null), other);
	}
	EQ(pread(file, b, sizeof b, 0), 10);
	SAME(b, "cpcpcpcpcp");
	close(other), close(file), close(null);
}

/* A reader closes its end during small writes. One write must fail, with one signal. */
CASE(a_reader_that_goes_sends_one_signal)
{
	int fd[2], err;
	for (int i = 0; i < 3; i++) {
		OK(pipe2(fd, O_CLOEXEC));
		caught(SIGPIPE, SA_RESTART);
		ask_friend(WISH_READ, 5, 20000, 0, fd[0]);
		close(fd[0]);
		while (write(fd[1], "seventeen letters", 17) == 17)
			;
		err = errno;
		EQ(err, EPIPE);
		EQ(seen, SIGPIPE);
		close(fd[1]);
	}
	signal(SIGPIPE, SIG_DFL);
}

/* An unreported write error must not be returned for another file with the same descriptor. */
CASE(a_new_file_has_no_old_errors)
{
	int fd[2], null = (int)OK(open("/dev/null", O_WRONLY | O_CLOEXEC));
	signal(SIGPIPE, SIG_IGN);
	for (int i = 0; i < 3; i++) {
		OK(pipe2(fd, O_CLOEXEC));
		ask_friend(WISH_READ, 0, 1000, 0, fd[0]);
		close(fd[0]);
		for (int k = 0; k < 2000 && write(fd[1], "seventeen letters", 17) == 17; k++)
			;
		OK(dup3(null, fd[1], O_CLOEXEC));
		write_pieces(fd[1], 0, 10);
		close(fd[1]);
	}
	close(null);
	signal(SIGPIPE, SIG_DFL);
}

static void on_alarm(int s)
{
	(void)s;
	seen = 1;
}

/* If the pipe is full, a small write must wait, and a signal must end the wait. */
CASE(a_full_pipe_makes_small_writes_wait)
{
	static char b[64];
	int fd[2], n = 0, was = -1, in;
	struct sigaction a = {.sa_handler = on_alarm};
	OK(pipe2(fd, O_CLOEXEC));
	OK(sigaction(SIGALRM, &a, NULL));
	struct itimerval t = {{0, 20000}, {0, 300000}}; /* repeated, because the first signal may come before the pipe is full */
	OK(setitimer(ITIMER_REAL, &t, NULL));
	while (n != was) {
		was = n;
		seen = 0;
		ssize_t k;
		while ((k = write(fd[1], b, sizeof b)) == sizeof b)
			n++;
		IS(k == -1 && errno == EINTR, "write %d returns %zd, errno %d", n, k, errno);
		IS(seen > 0, "no signal came");
	}
	OK(setitimer(ITIMER_REAL, &(struct itimerval){{0, 0}, {0, 0}}, NULL));
	OK(ioctl(fd[0], FIONREAD, &in));
	EQ(in, n * (int)sizeof b);
	IS(n > 512 && n <= 1024, "a pipe of 64 KiB is full with %d writes", n); /* writes that travel together may leave a part of a page empty */
	signal(SIGALRM, SIG_DFL);
	close(fd[0]), close(fd[1]);
}

/* Data that was written before a fatal signal must arrive. */
CASE(writes_before_a_fatal_signal_count)
{
	static char got[PIECES * PIECE + 1];
	int fd[2];
	OK(pipe2(fd, O_CLOEXEC));
	pid_t p = forked();
	if (p == 0) {
		OK(setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0})); /* otherwise the process would come home to leave a core file */
		write_pieces(fd[1], 0, PIECES);
		*(volatile int *)8 = 1;
	}
	close(fd[1]);
	EQ(read_all(fd[0], got, PIECES * PIECE), 0);
	holds_pieces(got, 0, PIECES);
	EQ(read(fd[0], got, 1), 0);
	DIES(p, SIGSEGV);
	close(fd[0]);
}

/* Writes to several files in turn, at scattered offsets and by several calls, leave what they should. */
enum { FILES = 3, FILE_SIZE = 60000 };
static char due[FILES][FILE_SIZE];
static int files[FILES], sizes[FILES], positions[FILES];

static void write_somewhere(unsigned *seed)
{
	char b[700];
	unsigned r = *seed = *seed * 1103515245u + 12345u;
	int f = (int)(r >> 16) % FILES, n = 1 + (int)(r >> 8) % 600, at = (int)(r >> 3) % (FILE_SIZE - n), half = n / 2;
	struct iovec v[3] = {{b, (size_t)half}, {NULL, 0}, {b + half, (size_t)(n - half)}};
	for (int i = 0; i < n; i++)
		b[i] = (char)(r + (unsigned)i * 7u);
	int kind = (int)(r >> 20) % 4, moves = kind < 2;
	if (moves && positions[f] + n > FILE_SIZE)
		OK(lseek(files[f], positions[f] = 0, SEEK_SET));
	if (moves)
		at = positions[f], positions[f] += n;
	switch (kind) {
	case 0:
		EQ(write(files[f], b, (size_t)n), n);
		break;
	case 1:
		EQ(writev(files[f], v, 3), n);
		break;
	case 2:
		EQ(pwrite(files[f], b, (size_t)n, at), n);
		break;
	default:
		EQ(pwritev(files[f], v, 3, at), n);
	}
	memcpy(due[f] + at, b, (size_t)n);
	if (sizes[f] < at + n)
		sizes[f] = at + n;
}

static void open_outputs(void)
{
	for (int f = 0; f < FILES; f++) {
		files[f] = temp("", 0);
		sizes[f] = positions[f] = 0;
		memset(due[f], 0, FILE_SIZE);
	}
}

static void hold_what_is_due(void)
{
	static char got[FILE_SIZE + 1];
	struct stat st;
	for (int f = 0; f < FILES; f++) {
		OK(fstat(files[f], &st));
		EQ(st.st_size, sizes[f]);
		EQ(pread(files[f], got, sizeof got, 0), sizes[f]);
		IS(memcmp(got, due[f], (size_t)sizes[f]) == 0, "file %d is wrong", f);
		EQ(lseek(files[f], 0, SEEK_CUR), positions[f]);
	}
}

CASE(scattered_writes_leave_what_they_should)
{
	unsigned seed = (unsigned)MONO;
	open_outputs();
	for (int i = 0; i < 40; i++) {
		for (int k = 0; k < 1 + i * 5; k++)
			write_somewhere(&seed);
		hold_what_is_due();
	}
	for (int f = 0; f < FILES; f++)
		OK(close(files[f]));
}

/* Each thread writes to places of its own, and reads now and then what the others have written. */
static int many_file;
static volatile int many_done[4];

static void *writes_own_places(void *arg)
{
	int me_ = (int)(intptr_t)arg;
	for (int i = 0; i < 300; i++) {
		int v = i * 4 + me_, got = -1, other = (me_ + i) % 4, last = __atomic_load_n(&many_done[other], __ATOMIC_ACQUIRE);
		if (pwrite(many_file, &v, sizeof v, (off_t)v * 64) != sizeof v)
			return "pwrite fails";
		__atomic_store_n(&many_done[me_], i + 1, __ATOMIC_RELEASE);
		if (i % 10 == 0 && last > 0) {
			int w = (last - 1) * 4 + other;
			if (pread(many_file, &got, sizeof got, (off_t)w * 64) != sizeof got || got != w)
				return "the write of another thread is missing";
		}
	}
	return NULL;
}

CASE(threads_write_at_scattered_offsets)
{
	pthread_t t[4];
	void *wrong;
	many_file = temp("", 0);
	memset((void *)many_done, 0, sizeof many_done);
	for (int i = 0; i < 4; i++)
		EQ(pthread_create(&t[i], NULL, writes_own_places, (void *)(intptr_t)i), 0);
	for (int i = 0; i < 4; i++) {
		EQ(pthread_join(t[i], &wrong), 0);
		IS(wrong == NULL, "%s", (char *)wrong);
	}
	for (int v = 0; v < 1200; v++) {
		int got = -1;
		EQ(pread(many_file, &got, sizeof got, (off_t)v * 64), sizeof got);
		EQ(got, v);
	}
	close(many_file);
}

/* What a process learns of a file to which it is writing is never older than its writes. */
CASE(a_written_file_shows_its_writes)
{
	char path[PATH_MAX], b[16], got[16];
	struct stat st;
	snprintf(path, sizeof path, "%s.shows", scratch);
	int fd = (int)OK(open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
	int reads = (int)OK(open(path, O_RDONLY | O_CLOEXEC)), other = temp("", 0);
	for (int i = 0; i < 200; i++) {
		snprintf(b, sizeof b, "%015d", i);
		EQ(pwrite(other, b, sizeof b, i * 100), sizeof b);
		EQ(pwrite(fd, b, sizeof b, (i % 50) * 16), sizeof b);
		switch (i % 3) {
		case 0:
			OK(stat(path, &st));
			EQ(st.st_size, (i < 50 ? i + 1 : 50) * 16);
			break;
		case 1:
			OK(fstat(reads, &st));
			EQ(st.st_size, (i < 50 ? i + 1 : 50) * 16);
			break;
		default:
			EQ(pread(reads, got, sizeof got, (i % 50) * 16), sizeof got);
			SAME(got, b);
		}
	}
	close(fd), close(reads), close(other);
	OK(unlink(path));
}

/* A limit for the size of files holds for each write. */
CASE(file_size_limit_stops_the_write_itself)
{
	struct rlimit was;
	int fd = temp("", 0), i;
	caught(SIGXFSZ, SA_RESTART);
	for (i = 0; i < 20; i++)
		EQ(pwrite(fd, "seventeen letters", 17, i * 17), 17);
	OK(getrlimit(RLIMIT_FSIZE, &was));
	OK(setrlimit(RLIMIT_FSIZE, &(struct rlimit){1000, was.rlim_max}));
	for (; i < 58; i++)
		EQ(pwrite(fd, "seventeen letters", 17, i * 17), 17);
	EQ(pwrite(fd, "seventeen letters", 17, i * 17), 14);
	ERR(pwrite(fd, "x", 1, 1000), EFBIG);
	EQ(seen, SIGXFSZ);
	OK(setrlimit(RLIMIT_FSIZE, &was));
	signal(SIGXFSZ, SIG_DFL);
	close(fd);
}
