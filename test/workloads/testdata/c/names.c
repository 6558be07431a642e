/* Makes calls about names, one for each line of its input. A question is asked twice: as programs do,
 * and in a way that a host always sends home. Both must have the same answer. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

enum { WORDS = 2000003 }; /* of a file for edit and scan */

static int here = -1; /* the working directory */
static char *held;    /* a byte of a file, mapped for writing */
static int kept = -1; /* a file that is open for reading */
static long where;    /* its position, as this program counts it */

static int line(char *s, int most)
{
	static char got[4096];
	static int n, at;
	for (int k = 0; k < most - 1; k++) {
		if (at == n) {
			at = 0;
			n = read(0, got, sizeof got);
			if (n <= 0)
				return 0;
		}
		s[k] = got[at++];
		if (s[k] == '\n') {
			s[k] = 0;
			return 1;
		}
	}
	return 0;
}

static void facts(char *out, int ret, const struct stat *s)
{
	if (ret != 0)
		sprintf(out, "error %d", errno);
	else
		sprintf(out, "%lu %o %lu %u %ld %ld.%ld %ld.%ld %ld.%ld", s->st_ino, s->st_mode, s->st_nlink, s->st_uid, s->st_size,
			s->st_atim.tv_sec, s->st_atim.tv_nsec, s->st_mtim.tv_sec, s->st_mtim.tv_nsec, s->st_ctim.tv_sec, s->st_ctim.tv_nsec);
}

/* ask writes the answer to a question into out. dir is AT_FDCWD or a descriptor. */
static int ask(const char *op, int dir, const char *path, char *out)
{
	struct stat s;
	struct statx x;
	char text[300];
	int ret = 0;
	if (!strcmp(op, "readlink")) {
		ret = readlinkat(dir, path, text, sizeof text - 1);
		text[ret > 0 ? ret : 0] = 0;
		sprintf(out, "%s error %d", text, ret < 0 ? errno : 0);
	} else if (!strcmp(op, "stat")) {
		ret = fstatat(dir, path, &s, 0);
		facts(out, ret, &s);
	} else if (!strcmp(op, "lstat")) {
		ret = fstatat(dir, path, &s, AT_SYMLINK_NOFOLLOW);
		facts(out, ret, &s);
	} else if (!strcmp(op, "statx")) {
		ret = statx(dir, path, 0, STATX_BASIC_STATS, &x);
		if (ret != 0)
			sprintf(out, "error %d", errno);
		else
			sprintf(out, "%llu %o %u %llu %lld.%u %lld.%u", x.stx_ino, x.stx_mode, x.stx_nlink, x.stx_size, x.stx_mtime.tv_sec,
				x.stx_mtime.tv_nsec, x.stx_ctime.tv_sec, x.stx_ctime.tv_nsec);
	} else if (!strcmp(op, "open")) {
		ret = openat(dir, path, O_RDONLY | O_NONBLOCK);
		sprintf(out, "error %d", ret < 0 ? errno : 0);
		if (ret >= 0)
			close(ret);
	} else if (!strcmp(op, "exists") || !strcmp(op, "runs")) {
		ret = syscall(SYS_faccessat, dir, path, *op == 'e' ? F_OK : X_OK);
		sprintf(out, "error %d", ret < 0 ? errno : 0);
	} else {
		return 0;
	}
	return 1;
}

/* look asks about the open file, in both ways. */
static void look(void)
{
	char a[300], b[300], text[2][100] = {"", ""};
	struct stat s;
	struct statx x;
	struct iovec v = {text[1], 90};
	if (kept < 0)
		return;
	facts(a, fstat(kept, &s), &s);
	if (statx(kept, "", AT_EMPTY_PATH, STATX_BASIC_STATS, &x) == 0)
		sprintf(b, "%llu %o %u %u %lld %lld.%u %lld.%u %lld.%u", x.stx_ino, x.stx_mode, x.stx_nlink, x.stx_uid, x.stx_size, x.stx_atime.tv_sec,
			x.stx_atime.tv_nsec, x.stx_mtime.tv_sec, x.stx_mtime.tv_nsec, x.stx_ctime.tv_sec, x.stx_ctime.tv_nsec);
	if (strcmp(a, b))
		printf("bad: the open file is %s, but in truth %s\n", a, b);
	if (pread(kept, text[0], 90, 0) != preadv(kept, &v, 1, 0) || memcmp(text[0], text[1], 100))
		printf("bad: the open file contains %s, but in truth %s\n", text[0], text[1]);
}

/* took checks what a read of n bytes has returned, and moves the position. */
static void took(const char *what, long got, const char *text, long n)
{
	static char truth[1 << 17];
	struct iovec v = {truth, n};
	long right = preadv(kept, &v, 1, where);
	if (got != right || (got > 0 && memcmp(text, truth, got)))
		printf("bad: %s of %ld bytes at %ld returned %ld, but in truth there are %ld\n", what, n, where, got, right);
	if (got > 0)
		where += got;
}

/* wander reads the open file here and there, in all ways that move its position. */
static void wander(int times)
{
	static char text[1 << 17];
	struct stat s;
	int other;
	if (kept < 0 || fstat(kept, &s) != 0 || !S_ISREG(s.st_mode))
		return;
	while (times-- > 0) {
		long n = rand() % 4 ? rand() % 100 : rand() % (int)sizeof text, to = rand() % (s.st_size + 10);
		struct iovec v = {text, n};
		switch (rand() % 24) {
		case 0:
			took("readv", readv(kept, &v, 1), text, n);
			break;
		case 1:
			other = dup(kept);
			took("read of a copy", read(other, text, n), text, n);
			close(other);
			break;
		case 3:
		case 4:
			if (lseek(kept, to, SEEK_SET) != to)
				printf("bad: cannot seek to %ld: %d\n", to, errno);
			where = to;
			break;
		case 5:
			if (lseek(kept, to - where, SEEK_CUR) != to)
				printf("bad: cannot seek from %ld to %ld: %d\n", where, to, errno);
			where = to;
			break;
		case 6:
			if (lseek(kept, -s.st_size, SEEK_END) != 0 || lseek(kept, -1, SEEK_CUR) != -1 || errno != EINVAL)
				printf("bad: seek from the end: %d\n", errno);
			where = 0;
			break;
		case 7:
			if (lseek(kept, 0, SEEK_CUR) != where)
				printf("bad: the position is %ld, not %ld\n", (long)lseek(kept, 0, SEEK_CUR), where);
			break;
		case 8: /* only home knows this */
			other = dup(kept);
			if (lseek(other, 0, SEEK_CUR) != where)
				printf("bad: at home the position is %ld, not %ld\n", (long)lseek(other, 0, SEEK_CUR), where);
			close(other);
			break;
		default:
			took("read", read(kept, text, n), text, n);
		}
	}
}

static int map(const char *path)
{
	int f = open(path, O_RDWR);
	if (f < 0)
		return -1;
	held = mmap(0, 1, PROT_READ | PROT_WRITE, MAP_SHARED, f, 0);
	close(f);
	if (held == MAP_FAILED)
		held = 0;
	return held ? 0 : -1;
}

static volatile char *viewed;

/* view maps the first byte of a file, shared and read-only. */
static int view(const char *path)
{
	int f = open(path, O_RDONLY);
	viewed = mmap(0, 1, PROT_READ, MAP_SHARED, f, 0);
	close(f);
	return viewed == MAP_FAILED ? -1 : 0;
}

/* otherMoves lets a child change the working directory, which it shares. */
static int otherMoves(const char *path)
{
	int status = 1, child = syscall(SYS_clone, CLONE_FS | SIGCHLD, 0, 0, 0, 0);
	if (child == 0)
		_exit(chdir(path) != 0);
	return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}

static int change(const char *op, const char *a, const char *b)
{
	int f;
	if (!strcmp(op, "create") || !strcmp(op, "write")) {
		f = open(a, O_WRONLY | (*op == 'c' ? O_CREAT | O_EXCL : O_APPEND), 0644);
		if (f < 0 || write(f, "x", 1) != 1)
			return -1;
		return close(f);
	}
	if (!strcmp(op, "remove"))
		return unlink(a);
	if (!strcmp(op, "mkdir"))
		return mkdir(a, 0755);
	if (!strcmp(op, "rmdir"))
		return rmdir(a);
	if (!strcmp(op, "rename"))
		return rename(a, b);
	if (!strcmp(op, "symlink"))
		return symlink(b, a);
	if (!strcmp(op, "link"))
		return link(a, b);
	if (!strcmp(op, "chmod"))
		return chmod(a, strtol(b, 0, 8));
	if (!strcmp(op, "touch"))
		return utimensat(AT_FDCWD, a, 0, 0);
	if (!strcmp(op, "truncate"))
		return truncate(a, 3);
	if (!strcmp(op, "map"))
		return held ? 0 : map(a);
	if (!strcmp(op, "view"))
		return view(a);
	if (!strcmp(op, "viewed"))
		return printf("%c\n", *viewed) < 0;
	if (!strcmp(op, "poke") && held) {
		++*held;
		return msync((void *)((long)held & ~4095L), 1, MS_SYNC);
	}
	if (!strcmp(op, "unmap") && held) {
		f = munmap(held, 1);
		held = 0;
		return f;
	}
	if (!strcmp(op, "keep")) {
		f = open(a, O_RDONLY | O_NONBLOCK);
		if (f >= 0 && kept >= 0)
			close(kept);
		if (f >= 0) {
			kept = f;
			where = 0;
		}
		return 0;
	}
	if (!strcmp(op, "look")) {
		look();
		look();
		return 0;
	}
	if (!strcmp(op, "cd") || !strcmp(op, "cdby")) {
		if (op[2] ? !otherMoves(a) : chdir(a) != 0)
			return -1;
		f = open(".", O_PATH);
		dup2(f, here);
		return close(f);
	}
	return strcmp(op, "poke") && strcmp(op, "unmap");
}

/* publish makes n versions of some names, and then says so in the file board. */
static void publish(int n)
{
	char a[100];
	int board, grow;
	grow = open("grow", O_WRONLY | O_CREAT | O_APPEND, 0644);
	close(grow);
	board = open("board", O_RDWR | O_CREAT, 0644);
	for (int i = 1; i <= n; i++) {
		sprintf(a, "%d", i);
		if (symlink(a, "new") || rename("new", "current"))
			printf("bad: cannot make link %d: %d\n", i, errno);
		grow = open("grow", O_WRONLY | O_APPEND);
		if (write(grow, "x", 1) != 1)
			printf("bad: cannot write\n");
		close(grow);
		sprintf(a, "dir%d", i);
		mkdir(a, 0755);
		grow = open("text", O_WRONLY | O_CREAT, 0644);
		if (pwrite(grow, &i, sizeof i, 0) != sizeof i)
			printf("bad: cannot write\n");
		close(grow);
		if (pwrite(board, &i, sizeof i, 0) != sizeof i)
			printf("bad: cannot publish %d\n", i);
		usleep(rand() % 2000);
	}
}

/* follow reads the board, and then must see at least this version at every name. It returns how many
 * questions it has asked. */
static int follow(int n)
{
	int asked = 0;
	char a[100], text[100];
	int board, text_file, value, seen = 0;
	struct stat s;
	while ((board = open("board", O_RDONLY)) < 0)
		usleep(1000);
	while ((text_file = open("text", O_RDONLY)) < 0)
		usleep(1000);
	while (seen < n) {
		if (pread(board, &seen, sizeof seen, 0) != sizeof seen)
			seen = 0;
		for (int i = 0; i < 5; i++, asked += 5) {
			value = 0;
			if (pread(text_file, &value, sizeof value, 0) < 0 || value < seen)
				printf("bad: the open file has version %d after %d\n", value, seen);

			int k = readlink("current", text, sizeof text - 1);
			text[k > 0 ? k : 0] = 0;
			if (atoi(text) < seen)
				printf("bad: the link has version %s after %d\n", text, seen);
			if (stat("grow", &s) == 0 ? s.st_size < seen : seen > 0)
				printf("bad: the file has size %ld after %d\n", s.st_size, seen);
			sprintf(a, "dir%d", seen);
			if (seen > 0 && access(a, F_OK) != 0)
				printf("bad: there is no %s: %d\n", a, errno);
			sprintf(a, "dir%d", seen + 1); /* soon */
			access(a, F_OK);
		}
	}
	return asked;
}

/* again asks the same questions n times. */
static void again(int n)
{
	char text[100];
	struct stat s;
	int f = open("/etc/passwd", O_RDONLY);
	for (int i = 0; i < n; i++)
		if (pread(f, text, 10, 0) != 10 || fstat(f, &s) != 0 || isatty(f) || errno != ENOTTY)
			printf("bad: wrong answer about an open file\n");
	for (int i = 0; i < n; i++)
		if (stat("/etc", &s) != 0)
			printf("bad: wrong answer of stat\n");
	for (int i = 0; i < n; i++)
		if (readlink("/", text, sizeof text) != -1 || access("missing", F_OK) != -1 || open("missing", O_RDONLY) != -1)
			printf("bad: wrong answer about a name\n");
	if (dup2(open("/dev/ptmx", O_RDWR | O_NOCTTY), f) != f || !isatty(f))
		printf("bad: a terminal that replaces the file is none: %d\n", errno);
}

/* word returns what edition e of a file has at a place. */
static long word(long e, long place) { return e << 32 | place; }

/* edit writes edition e of a file through a mapping, and restores its time of modification. So only
 * the close of the file causes an event for the content. */
static void edit(const char *path, long e)
{
	struct stat s;
	int f = open(path, O_RDWR | O_CREAT, 0644);
	long *words = fstat(f, &s) || (s.st_size == 0 && ftruncate(f, WORDS * 8)) ? MAP_FAILED : mmap(0, WORDS * 8, PROT_WRITE, MAP_SHARED, f, 0);
	if (words == MAP_FAILED) {
		printf("bad: cannot map %s: %d\n", path, errno);
		return;
	}
	for (long i = 0; i < WORDS; i++)
		words[i] = word(e, i);
	futimens(f, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, s.st_mtim});
	munmap(words, WORDS * 8);
	close(f);
	usleep(20000); /* the next read gives the file a later time of access, which then stays */
}

static void tick(int sig) { (void)sig; }

/* ticks lets a signal without SA_RESTART arrive every so many microseconds; 0 ends that. */
static void ticks(int every)
{
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = every ? tick : SIG_IGN}, 0);
	ualarm(every, every);
}

/* scan reads edition e of a file to its end, in pieces of many sizes. */
static void scan(const char *path, long e)
{
	static long words[1 << 19];
	int f = open(path, O_RDONLY);
	for (long at = 0, n = 1; n > 0; at += n) {
		long want = 1 + rand() % (at == 0 || rand() % 50 ? 2000 : 1 << 19), got = read(f, words, want * 8), i = 0;
		n = want < WORDS - at ? want : WORDS - at;
		while (i < n && words[i] == word(e, at + i))
			i++;
		if (got != n * 8 || i < n) {
			printf("bad: edition %ld, %ld words at %ld: read returns %ld, errno %d, %ld words are right\n", e, n, at, got, errno, i);
			break;
		}
	}
	close(f);
}

/* bulk writes a file with one call, and reads it with one. Both travel in several pieces. */
static void bulk(const char *path)
{
	static long out[WORDS], in[WORDS], e;
	int f = open(path, O_RDWR | O_CREAT | O_TRUNC, 0644);
	e++;
	for (long i = 0; i < WORDS; i++)
		out[i] = word(e, i);
	long written = write(f, out, sizeof out), size = lseek(f, 0, SEEK_END);
	lseek(f, 0, SEEK_SET);
	long got = read(f, in, sizeof in);
	if (written != sizeof out || size != written || got != size || memcmp(in, out, sizeof in))
		printf("bad: %ld bytes were written, the file has %ld, %ld were read\n", written, size, got);
	close(f);
}

/* queue sends process pid the next 200 numbered signals. */
static void queue(int pid)
{
	static int sent;
	for (int i = 0; i < 200; i++)
		if (sigqueue(pid, SIGRTMIN, (union sigval){.sival_int = ++sent}) != 0)
			printf("bad: cannot queue signal %d: %d\n", sent, errno);
}

/* collect blocks these signals, and takes the pending ones. It expects n, in their order. */
static void collect(int n)
{
	static int got;
	sigset_t set;
	siginfo_t si;
	sigemptyset(&set);
	sigaddset(&set, SIGRTMIN);
	sigprocmask(SIG_BLOCK, &set, 0);
	for (; sigtimedwait(&set, &si, &(struct timespec){0}) > 0; got = si.si_int, n--)
		if (si.si_int != got + 1)
			printf("bad: signal %d came after %d\n", si.si_int, got);
	if (n > 0)
		printf("bad: %d signals are missing\n", n);
}

int main(void)
{
	char s[1000], out[1000], truth[1000], way[1100];
	setvbuf(stdout, 0, _IOLBF, 0);
	here = open(".", O_PATH);
	printf("pid %d\n", getpid());
	while (line(s, sizeof s)) {
		char *op = strtok(s, " "), *a = strtok(0, " "), *b = strtok(0, " ");
		if (!op || !a)
			continue;
		if (!strcmp(op, "publish"))
			publish(atoi(a));
		else if (!strcmp(op, "again"))
			again(atoi(a));
		else if (!strcmp(op, "edit") && b)
			edit(a, atol(b));
		else if (!strcmp(op, "scan") && b)
			scan(a, atol(b));
		else if (!strcmp(op, "scanticks") && b)
			ticks(50000), scan(a, atol(b)), ticks(0);
		else if (!strcmp(op, "bulk"))
			bulk(a);
		else if (!strcmp(op, "queue"))
			queue(atoi(a));
		else if (!strcmp(op, "collect"))
			collect(atoi(a));
		else if (!strcmp(op, "step"))
			for (int i = atoi(a); i > 0; i--)
				took("read", read(kept, out, 100), out, 100);
		else if (!strcmp(op, "wander"))
			wander(atoi(a));
		else if (!strcmp(op, "follow"))
			printf("%d questions\n", follow(atoi(a)));
		else if (ask(op, AT_FDCWD, a, out)) {
			sprintf(way, "%s%s", *a == '/' ? "/proc/self/root" : "", a);
			ask(op, here, way, truth);
			if (strcmp(out, truth))
				printf("bad: %s, but in truth %s\n", out, truth);
		} else if (change(op, a, b ? b : "") > 0) {
			printf("bad: unknown request\n");
		}
		printf("done\n");
	}
	return 0;
}
