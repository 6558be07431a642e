/* Writes editions of the small file "doc", or reads it as a compiler does: open, read, close. It
 * serves one request for each line of its input, and says what is wrong. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

enum { WORDS = 3001, HALF = 1000 };

static long words[WORDS + 1];
static int lowest = 3;     /* the descriptor that open must return; -1: any */
static atomic_int ends;    /* tells the second thread to end */
static long *mapping;      /* of doc, for writing */

#define check(ok) ((ok) ? 1 : (printf("bad: line %d: %s (errno %d)\n", __LINE__, #ok, errno), 0))

static long word(long edition, long i) { return edition << 32 | i; }

static void fill(long *to, long edition)
{
	for (long i = 0; i < WORDS; i++)
		to[i] = word(edition, i);
}

/* edition returns the edition of which words has the words from i to end, or -1. */
static long edition(long i, long end)
{
	long e = words[i] >> 32;
	while (i < end && words[i] == word(e, i))
		i++;
	return i == end ? e : -1;
}

/* publish gives doc a new content, in one of several ways. */
static void publish(const char *how, long e)
{
	int renames = !strcmp(how, "rename"), f;
	if (!strcmp(how, "recreate") || !strcmp(how, "remove"))
		unlink("doc");
	if (!strcmp(how, "remove"))
		return;
	if (!strcmp(how, "poke")) { /* no event reports this write */
		fill(mapping, e);
		return;
	}
	f = open(renames ? "new" : "doc", O_RDWR | O_CREAT, 0640);
	if (!strcmp(how, "map")) { /* the mapping stays */
		if (!mapping)
			mapping = mmap(0, WORDS * 8, PROT_WRITE, MAP_SHARED, f, 0);
		fill(mapping, e);
	} else {
		fill(words, e);
		check(write(f, words, WORDS * 8) == WORDS * 8);
	}
	close(f);
	check(!renames || rename("new", "doc") == 0);
}

/* age lets the times of doc grow older, and updates its access time. */
static void age(void)
{
	usleep(30000);
	int f = open("doc", O_RDONLY);
	check(read(f, words, 1) == 1);
	close(f);
}

/* probe makes a call that only home can answer. f has been read up to the offset at. */
static void probe(int f, long at, int flags)
{
	int other;
	long w;
	switch (rand() % 4) {
	case 0:
		other = dup(f);
		check(other != f && lseek(other, 0, SEEK_CUR) == at);
		close(other);
		break;
	case 1:
		check(fcntl(f, F_GETFD) == (flags & O_CLOEXEC ? FD_CLOEXEC : 0));
		check((fcntl(f, F_GETFL) & O_NONBLOCK) == (flags & O_NONBLOCK));
		break;
	case 2:
		check(preadv(f, &(struct iovec){&w, 8}, 1, 0) == 8 && (at == 0 || w == words[0]));
		break;
	default:
		other = open("/dev/null", O_RDONLY);
		check(other >= 0 && other != f);
		close(other);
	}
}

/* slurp reads doc and returns its edition. One call in odds goes home; 0: none. */
static long slurp(int odds)
{
	int flags = O_RDONLY | (rand() % 2 ? O_CLOEXEC : 0) | (rand() % 2 ? O_NONBLOCK : 0), f = open("doc", flags);
	struct stat before, after;
	long at = 0, got;
	if (!check(f >= 0 && (lowest < 0 || f == lowest)))
		return -1;
	check(fstat(f, &before) == 0 && before.st_size == WORDS * 8 && (before.st_mode & 0777) == 0640);
	check(!isatty(f) && errno == ENOTTY);
	do {
		if (odds && rand() % odds == 0)
			probe(f, at, flags);
		if (rand() % 8 == 0)
			check(lseek(f, -8, SEEK_END) == WORDS * 8 - 8 && lseek(f, at, SEEK_SET) == at);
		long want = 8 * (1 + rand() % WORDS), left = sizeof words - at;
		got = read(f, (char *)words + at, want < left ? want : left);
		at += got;
	} while (got > 0);
	check(got == 0 && at == WORDS * 8 && lseek(f, 0, SEEK_CUR) == at);
	check(fstat(f, &after) == 0 && after.st_ino == before.st_ino);
	check(close(f) == 0);
	return edition(0, WORDS);
}

/* steps reads doc word by word. */
static void steps(void)
{
	int f = open("doc", O_RDONLY);
	for (int i = 0; i < HALF; i++)
		check(read(f, words + i, 8) == 8);
	check(edition(0, HALF) == 1 && close(f) == 0);
}

/* lines writes a file word by word, and reads it back. */
static void lines(void)
{
	int f = open("lines", O_RDWR | O_CREAT | O_TRUNC, 0644);
	fill(words, 1);
	for (int i = 0; i < HALF; i++)
		check(write(f, words + i, 8) == 8);
	memset(words, 0, sizeof words);
	check(pread(f, words, sizeof words, 0) == HALF * 8 && edition(0, HALF) == 1 && close(f) == 0);
}

/* lock takes a lock on doc, and releases it by close. */
static void lock(void)
{
	int f = open("doc", O_RDONLY);
	check(read(f, words, 8) == 8 && flock(f, LOCK_EX | LOCK_NB) == 0 && close(f) == 0);
	check(close(f) < 0 && errno == EBADF);
}

/* pipes makes descriptors while the first thread opens files. */
static void *pipes(void *unused)
{
	while (!ends) {
		int p[2];
		char c = 0;
		check(pipe(p) == 0 && write(p[1], "p", 1) == 1 && read(p[0], &c, 1) == 1 && c == 'p');
		close(p[0]);
		close(p[1]);
		usleep(rand() % 20000);
	}
	return unused;
}

/* follow reads the number of an edition in the file "board". Then doc must not be older. */
static void follow(int births)
{
	pthread_t second;
	long seen = 0;
	int board = open("board", O_RDONLY), threads = births && rand() % 3 == 0;
	lowest = threads ? -1 : board + 1;
	ends = 0;
	check(!threads || pthread_create(&second, 0, pipes, 0) == 0);
	check(pread(board, &seen, 8, 0) == 8);
	for (int i = 0; i < 100; i++) {
		long e = slurp(100);
		if (e < seen)
			printf("bad: edition %ld after %ld\n", e, seen);
		seen = e;
	}
	ends = 1;
	if (threads)
		pthread_join(second, 0);
	close(board);
	lowest = 3;
}

/* churn replaces doc again and again, and tells of each edition in the file "board". */
static void churn(void)
{
	int board = open("board", O_RDWR | O_CREAT, 0644);
	for (long e = 1;; e++) {
		publish("rename", e);
		check(pwrite(board, &e, 8, 0) == 8);
		if (e == 1)
			printf("done\n");
		age();
		usleep(rand() % 30000);
		if (access("enough", F_OK) == 0)
			break;
	}
	close(board);
}

/* confine forbids this process to read files outside /etc, by Landlock. */
static void confine(void)
{
	struct __attribute__((packed)) {
		unsigned long access;
		int dir;
	} etc = {4 /* LANDLOCK_ACCESS_FS_READ_FILE */, open("/etc", O_PATH)};
	int rules = syscall(444, &etc, sizeof etc.access, 0);
	if (rules < 0 || syscall(445, rules, 1, &etc, 0) != 0 || syscall(446, rules, 0) != 0)
		printf("no Landlock\n");
	close(rules);
	close(etc.dir);
}

/* denied tries to open doc. Between the tries it reads another file, so that the host knows the next
 * descriptor. */
static void denied(void)
{
	for (int i = 0; i < 20; i++) {
		int f = open("/etc/passwd", O_RDONLY);
		check(read(f, words, 8) == 8 && close(f) == 0);
		check(open("doc", O_RDONLY) < 0 && errno == EACCES);
	}
}

int main(void)
{
	char s[100], op[20], how[20];
	long n;
	setvbuf(stdout, 0, _IOLBF, 0);
	printf("pid %d\n", getpid());
	while (fgets(s, sizeof s, stdin)) {
		int fields = sscanf(s, "%19s %ld %19s", op, &n, how);
		if (!strcmp(op, "publish") && fields == 3)
			publish(how, n);
		else if (!strcmp(op, "age"))
			age();
		else if (!strcmp(op, "slurp"))
			for (int i = 0; i < 100; i++)
				check(slurp(0) == n);
		else if (!strcmp(op, "steps"))
			steps();
		else if (!strcmp(op, "lines"))
			lines();
		else if (!strcmp(op, "lock"))
			lock();
		else if (!strcmp(op, "denied"))
			denied();
		else if (!strcmp(op, "humble"))
			check(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
		else if (!strcmp(op, "confine"))
			confine();
		else if (!strcmp(op, "follow"))
			follow(n);
		else if (!strcmp(op, "churn"))
			churn();
		else
			printf("bad: unknown request\n");
		printf("done\n");
	}
	return 0;
}
