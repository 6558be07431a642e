/* Writes rising numbers into the file "ledger" until it is killed, or reads them. Number n is in word
 * n % WORDS. The writer holds a lock on the file "alive", so readers can tell when it has died. The
 * program serves one request for each line of its input, and says what is wrong. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

enum { WORDS = 8192, REPORT_EVERY = 500 };

static long words[WORDS];

#define check(ok) ((ok) ? 1 : (printf("bad: line %d: %s (errno %d)\n", __LINE__, #ok, errno), 0))

/* begin takes the lock and fills the ledger with the first numbers. */
static void begin(void)
{
	int f = open("ledger", O_WRONLY | O_CREAT, 0644);
	check(flock(open("alive", O_RDONLY | O_CREAT, 0644), LOCK_EX) == 0);
	for (long i = 0; i < WORDS; i++)
		words[i] = i;
	check(write(f, words, sizeof words) == sizeof words && close(f) == 0);
}

/* scribble never returns. Now and then it prints the last number that it has written. */
static void scribble(int mapped)
{
	int f = open("ledger", O_RDWR);
	volatile long *map = mapped ? mmap(0, sizeof words, PROT_WRITE, MAP_SHARED, f, 0) : 0;
	if (mapped)
		close(f);
	for (long n = WORDS;; n++) {
		if (mapped)
			map[n % WORDS] = n;
		else
			check(pwrite(f, &n, 8, n % WORDS * 8) == 8);
		if (n % REPORT_EVERY == 0)
			printf("%ld\n", n);
	}
}

/* load reads the ledger through the descriptor kept, or through a new one if kept is -1. */
static void load(int kept)
{
	int f = kept < 0 ? open("ledger", O_RDONLY) : kept;
	check(pread(f, words, sizeof words, 0) == sizeof words);
	if (kept < 0)
		close(f);
}

/* witness reads until the writer is dead. Then it reads again, and prints the last number. */
static void witness(int kept)
{
	int alive = open("alive", O_RDONLY);
	long last = 0;
	do
		for (int i = 0; i < 10; i++)
			load(kept);
	while (flock(alive, LOCK_SH | LOCK_NB) != 0);
	load(kept);
	for (int i = 0; i < WORDS; i++)
		last = words[i] > last ? words[i] : last;
	for (long n = last - WORDS + 1; n <= last && check(words[n % WORDS] == n); n++)
		;
	close(alive);
	printf("%ld\n", last);
}

int main(void)
{
	char s[100];
	int kept = -1;
	setvbuf(stdout, 0, _IOLBF, 0);
	printf("pid %d\n", getpid());
	while (fgets(s, sizeof s, stdin)) {
		if (!strcmp(s, "begin\n"))
			begin();
		else if (!strcmp(s, "keep\n"))
			check((kept = open("ledger", O_RDONLY | O_CREAT, 0644)) >= 0);
		else if (!strcmp(s, "load\n"))
			for (int i = 0; i < 100; i++)
				load(kept);
		else if (!strcmp(s, "write\n") || !strcmp(s, "map\n"))
			scribble(s[0] == 'm');
		else if (!strcmp(s, "witness\n"))
			witness(kept);
		else
			printf("bad: unknown request\n");
		printf("done\n");
	}
	return 0;
}
