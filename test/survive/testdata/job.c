// job NAME=NUMBER...: a program whose output shows every byte, call or signal that is lost or repeated.
//
// Each step prints a line with values that differ between two runs, and a hash of all lines so far.
// So lines from two histories do not fit together. The table of chores has what else a step can do:
// NAME=N does the chore in every Nth step. The job ends after `steps`, or when the file "stop" exists.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

typedef uint64_t u64;
enum { PAGE = 4096, WORDS = PAGE / 8, INPUT_WORDS = 4 * WORDS, MOST_THREADS = 8, RECORD = 26 };

static char **args;
static long step;
static u64 chain;
static char record[64]; // the step and its hash, as files and the socket get them

static long option(const char *name) {
	size_t n = strlen(name);
	for (char **a = args; *a; a++)
		if (!strncmp(*a, name, n) && (*a)[n] == '=') return atol(*a + n + 1);
	return 0;
}

static void wrong(const char *format, ...) {
	char text[300];
	va_list list;
	va_start(list, format);
	vsnprintf(text, sizeof text, format, list);
	va_end(list);
	dprintf(1, "wrong in step %ld: %s\n", step, text);
	_exit(1);
}

#define MUST(x) ((x) ? (void)0 : wrong("line %d: %s is false (%s)", __LINE__, #x, strerror(errno)))

// mix and word are repeated in ledger.go.
static u64 mix(u64 h, u64 x) {
	h = (h ^ x) * 0x9e3779b97f4a7c15;
	return h ^ h >> 29;
}
static u64 word(u64 n) { return mix(1, n); }

static u64 now(clockid_t clock) {
	struct timespec t;
	MUST(!clock_gettime(clock, &t));
	return t.tv_sec * 1000000000ull + t.tv_nsec;
}

// put writes all bytes: at the file position, or at `at` if that is not negative. It waits on a full disk.
static void put(int fd, const void *data, size_t left, off_t at) {
	for (const char *p = data; left;) {
		ssize_t n = at < 0 ? write(fd, p, left) : pwrite(fd, p, left, at + (p - (const char *)data));
		if (n < 0 && errno == ENOSPC) {
			usleep(100000);
			continue;
		}
		if (n <= 0 || (size_t)n > left) wrong("a write of %zu bytes to descriptor %d returns %zd (%s)", left, fd, n, strerror(errno));
		p += n, left -= n;
	}
}

static void get(int fd, void *data, size_t left) {
	for (char *p = data; left;) {
		ssize_t n = read(fd, p, left);
		MUST(n > 0);
		p += n, left -= n;
	}
}

static int must_open(const char *name, int flags) {
	int fd = open(name, flags, 0644);
	if (fd < 0) wrong("open %s: %s", name, strerror(errno));
	return fd;
}

// start creates a thread that takes no signals.
static pthread_t start(void *(*run)(void *), u64 arg) {
	sigset_t all, old;
	pthread_t t;
	sigfillset(&all);
	pthread_sigmask(SIG_BLOCK, &all, &old);
	MUST(!(errno = pthread_create(&t, NULL, run, (void *)arg)));
	pthread_sigmask(SIG_SETMASK, &old, NULL);
	return t;
}

// Memory. Each thread adds to a few cells in each step, so a page that misses a write stays wrong.

static u64 *cells, cell_count, sums[MOST_THREADS];
static long threads, touches;
static pthread_barrier_t barrier;

static void work(long t) {
	u64 x = chain + t, part = cell_count / threads;
	pthread_barrier_wait(&barrier);
	for (long i = 0; i < touches; i++) {
		x = mix(x, i);
		cells[t * part + (x >> 8) % part] += x;
		sums[t] += x;
	}
	pthread_barrier_wait(&barrier);
}

static void *worker(void *t) {
	for (;;) work((long)t);
	return NULL;
}

// Signals. A child queues numbered signals until its pipe is closed, and then reports their number.

static volatile sig_atomic_t signals, ticks;
static int single; // the job has one thread; with more, the order of signals can change (docs/limits.md)
static int to_sender[2], from_sender[2];
static pid_t sender;

static void on_signal(int sig, siginfo_t *info, void *context) {
	(void)context;
	static unsigned char arrived[1 << 16];
	int n = info->si_value.sival_int;
	if (sig == SIGALRM) {
		ticks++;
		return;
	}
	if (n < 0 || n >= (int)sizeof arrived * 8 || arrived[n / 8] & 1 << n % 8) wrong("signal number %d arrives twice", n);
	if (single && n != signals) wrong("signal %d has the number %d", signals, n);
	arrived[n / 8] |= 1 << n % 8;
	signals++;
}

static void nothing(int sig) { (void)sig; }

static void start_sender(int ms) {
	pid_t parent = getpid();
	MUST(!pipe(to_sender) && !pipe(from_sender) && (sender = fork()) >= 0);
	close(sender ? to_sender[0] : to_sender[1]);
	close(sender ? from_sender[1] : from_sender[0]);
	if (sender) return;
	int sent = 0;
	while (poll(&(struct pollfd){to_sender[0], POLLIN, 0}, 1, ms) <= 0)
		if (!sigqueue(parent, SIGRTMIN, (union sigval){.sival_int = sent})) sent++;
	put(from_sender[1], &sent, sizeof sent, -1);
	_exit(0);
}

// Chores.

static int input, sock, appended, logged, rewritten, to_relay[2], from_relay[2], lowest_fd;
static u64 slots[16][WORDS], slot_words[16]; // pages that only read(2) writes

static void read_input(void) {
	static u64 n;
	if (n && n % INPUT_WORDS == 0) MUST(lseek(input, 0, SEEK_SET) == 0);
	int s = chain % 16;
	get(input, slots[s], 8);
	slot_words[s] = word(n++ % INPUT_WORDS);
	if (slots[s][0] != slot_words[s]) wrong("word %" PRIu64 " of the input file differs", n - 1);
}

// A child keeps a pipe full. The sizes of the reads differ after a takeover.
static int stream[2];
static pid_t streamer;

static void start_streamer(void) {
	MUST(!pipe(stream) && (streamer = fork()) >= 0 && !close(stream[streamer > 0]));
	for (u64 n = 0, block[WORDS]; !streamer; put(stream[1], block, sizeof block, -1))
		for (int i = 0; i < WORDS; i++) block[i] = word(n++);
}

static void read_stream(void) {
	static u64 n, block[2 * WORDS];
	u64 count = 1 + chain % (2 * WORDS);
	get(stream[0], block, 8 * count);
	for (u64 i = 0; i < count; i++)
		if (block[i] != word(n++)) wrong("word %" PRIu64 " of the stream differs", n - 1);
}

// One descriptor takes turns at two open files, as when a test runner captures output.
static int sources[2], redirected;

static void redirect(void) {
	static u64 source, n[2];
	u64 x;
	get(redirected, &x, 8);
	if (x != word(n[source]++ % INPUT_WORDS) || (u64)fcntl(redirected, F_GETFD) != source) wrong("a descriptor has the wrong file, position or flags");
	if (n[source] % INPUT_WORDS == 0) MUST(lseek(redirected, 0, SEEK_SET) == 0);
	source = chain % 2;
	MUST(dup3(sources[source], redirected, source ? O_CLOEXEC : 0) == redirected);
}

static void read_stdin(void) {
	static u64 n;
	u64 x;
	get(0, &x, 8);
	if (x != word(n++)) wrong("word %" PRIu64 " of standard input differs", n - 1);
}

static void echoed(int out, int in, const char *what) {
	char back[RECORD + 1] = "";
	put(out, record, RECORD, -1);
	if (chain & 1)
		while (poll(&(struct pollfd){in, POLLIN, 0}, 1, -1) != 1) MUST(errno == EINTR);
	get(in, back, RECORD);
	if (strcmp(back, record)) wrong("%s returns %.25s for %.25s", what, back, record);
}

static void use_socket(void) { echoed(sock, sock, "the socket"); }
static void use_relay(void) { echoed(to_relay[1], from_relay[0], "the relay"); }

// relay is a thread that nearly always waits in read.
static void *relay(void *unused) {
	for (char r[RECORD];;) get(to_relay[0], r, RECORD), put(from_relay[1], r, RECORD, -1);
	return unused;
}

static void append(void) { put(appended, record, RECORD, -1); }
static void write_log(void) { put(logged, record, RECORD, -1); }

static void reopen(void) {
	int fd = must_open("reopen", O_WRONLY | O_APPEND);
	put(fd, record, RECORD, -1);
	MUST(!close(fd));
}

static void rewrite(void) {
	static char last[RECORD];
	char found[RECORD + 1] = "";
	if (chain % 4 == 0 && (pread(rewritten, found, RECORD, 0) < 0 || memcmp(found, last, RECORD)))
		wrong("the rewritten file has %.25s for %.25s", found, last);
	put(rewritten, record, RECORD, 0);
	memcpy(last, record, RECORD);
}

// replace fails if one of its calls is executed twice.
static void replace(void) {
	MUST(!mkdir("lock", 0755));
	int fd = must_open("new", O_WRONLY | O_CREAT | O_EXCL);
	put(fd, record, RECORD, -1);
	MUST(!fsync(fd) && !close(fd) && !rename("new", "replace") && !rmdir("lock"));
}

// reader holds a descriptor from one of its turns to the next. A descriptor that is left over shifts its number.
static void reader(void) {
	static int fd = -1;
	u64 x;
	if (fd >= 0) {
		get(fd, &x, 8);
		MUST(x == word(1) && !close(fd));
	}
	if ((fd = chain % 3 ? must_open("input", O_RDONLY) : -1) < 0) return;
	if (fd != lowest_fd) wrong("open returns descriptor %d, the lowest free one is %d", fd, lowest_fd);
	get(fd, &x, 8);
	MUST(x == word(0));
}

static pthread_t visitor;

static void *visit(void *x) {
	usleep((u64)x % 50000);
	return (void *)word((u64)x);
}

static void join_visitor(void) {
	static u64 given;
	void *got;
	if (visitor) MUST(!pthread_join(visitor, &got) && (u64)got == word(given));
	visitor = 0, given = chain;
}

static void new_thread(void) {
	join_visitor();
	visitor = start(visit, chain);
}

static void child(void) {
	int p[2], status;
	u64 x;
	pid_t pid = 0;
	MUST(!pipe(p) && (pid = fork()) >= 0);
	if (!pid) put(p[1], &chain, 8, -1), _exit(chain % 100);
	get(p[0], &x, 8);
	MUST(waitpid(pid, &status, 0) == pid && WIFEXITED(status) && WEXITSTATUS(status) == (int)(chain % 100) && x == chain);
	MUST(!close(p[0]) && !close(p[1]));
}

// state changes what the kernel keeps for the process, and compares the old values with its own notes.
static void state(void) {
	static mode_t mask = 022;
	static int ignored, blocked;
	MUST(umask(chain & 077) == mask);
	mask = chain & 077;
	struct sigaction old, new = {.sa_handler = chain & 64 ? SIG_IGN : SIG_DFL};
	MUST(!sigaction(SIGUSR1, &new, &old) && (old.sa_handler == SIG_IGN) == ignored);
	ignored = new.sa_handler == SIG_IGN;
	sigset_t set, was;
	sigemptyset(&set);
	sigaddset(&set, SIGRTMIN);
	MUST(!sigprocmask(blocked ? SIG_UNBLOCK : SIG_BLOCK, &set, &was) && sigismember(&was, SIGRTMIN) == blocked);
	blocked = !blocked;
}

// Areas come, go and change. Word 1 of each page is noted in `has`.
enum { AREAS = 12, MOST_PAGES = 24 };
static struct area {
	u64 (*at)[WORDS], has[MOST_PAGES];
	int pages;
	enum { ANONYMOUS, OF_FILE, OF_HEAP } kind;
} areas[AREAS];

static u64 fresh(struct area *a, int page) { return a->kind == OF_FILE ? word(page * WORDS + 1) : 0; }

static void check_area(struct area *a) {
	for (int p = 0; p < a->pages; p++)
		if (a->at[p][1] != a->has[p]) wrong("page %d of an area of kind %d has %" PRIx64 " for %" PRIx64, p, a->kind, a->at[p][1], a->has[p]);
}

static void change_area(void) {
	struct area *a = &areas[chain % AREAS];
	u64 x = word(chain);
	int rw = PROT_READ | PROT_WRITE;
	check_area(a);
	if (!a->pages) {
		a->kind = a == areas ? OF_FILE : x % 2 ? ANONYMOUS : OF_HEAP; // for a second mapping of a file, a guest goes home
		a->pages = a->kind == OF_FILE ? INPUT_WORDS / WORDS : 1 + (x >> 8) % (MOST_PAGES / 2);
		if (a->kind == OF_HEAP) a->at = calloc(a->pages, PAGE);
		else if (a->kind == OF_FILE) a->at = mmap(NULL, a->pages * PAGE, rw, MAP_PRIVATE, input, 0);
		else a->at = mmap(NULL, a->pages * PAGE, rw, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
		MUST(a->at && a->at != MAP_FAILED);
		for (int p = 0; p < a->pages; p++) a->has[p] = fresh(a, p);
	}
	int p = (x >> 16) % a->pages, mapped = a->kind != OF_HEAP;
	switch ((x >> 32) % 8) {
	case 0:
		if (mapped) MUST(!munmap(a->at, a->pages * PAGE));
		else free(a->at);
		a->pages = 0;
		break;
	case 1:
		if (mapped) MUST(!madvise(a->at[p], PAGE, MADV_DONTNEED)), a->has[p] = fresh(a, p);
		break;
	case 2:
		if (a->kind != ANONYMOUS) break;
		MUST(mmap(a->at, a->pages * PAGE, rw, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == a->at);
		memset(a->has, 0, sizeof a->has);
		break;
	case 3:
		if (a->kind != ANONYMOUS) break;
		int pages = 1 + (x >> 40) % MOST_PAGES;
		void *to = mremap(a->at, a->pages * PAGE, pages * PAGE, MREMAP_MAYMOVE);
		if (to == MAP_FAILED && errno == EFAULT && !single) break; // during a move (docs/limits.md)
		MUST((a->at = to) != MAP_FAILED);
		while (a->pages < pages) a->has[a->pages++] = 0;
		a->pages = pages;
		break;
	case 4:
		a->at[p][1] = a->has[p] = x;
		if (mapped) MUST(!mprotect(a->at, a->pages * PAGE, PROT_NONE) && !mprotect(a->at, a->pages * PAGE, rw));
		break;
	default:
		for (; p < a->pages; p++) a->at[p][1] = a->has[p] = x + p;
	}
}

static struct chore {
	const char *name;
	void (*run)(void);
	long every;
} chores[] = {
	{"input", read_input, 0}, {"stdin", read_stdin, 0},  {"socket", use_socket, 0}, {"relay", use_relay, 0},
	{"append", append, 0},    {"log", write_log, 0},     {"reopen", reopen, 0},     {"rewrite", rewrite, 0},
	{"replace", replace, 0},  {"reader", reader, 0},     {"thread", new_thread, 0}, {"child", child, 0},
	{"state", state, 0},      {"areas", change_area, 0}, {"stream", read_stream, 0}, {"redirect", redirect, 0},
	{NULL, NULL, 0},
};

static void check_memory(void) {
	u64 rest = 0;
	for (u64 i = 0; i < cell_count; i++) rest += cells[i];
	for (long t = 0; t < threads; t++) rest -= sums[t];
	if (rest) wrong("the memory does not add up");
	for (int s = 0; s < 16; s++)
		if (slots[s][0] != slot_words[s]) wrong("a page has lost what read put there");
	for (int a = 0; a < AREAS; a++) check_area(&areas[a]);
}

static int count_threads(void) {
	int n = 0;
	DIR *d = opendir("/proc/self/task");
	MUST(d);
	for (struct dirent *e; (e = readdir(d));) n += e->d_name[0] != '.';
	closedir(d);
	return n;
}

static void begin(void) {
	umask(022);
	struct sigaction action = {.sa_sigaction = on_signal, .sa_flags = SA_RESTART | SA_SIGINFO};
	MUST(!sigaction(SIGRTMIN, &action, NULL) && !sigaction(SIGALRM, &action, NULL));
	if (option("catches")) MUST(signal(SIGURG, nothing) != SIG_ERR && signal(SIGWINCH, nothing) != SIG_ERR && signal(SIGCHLD, nothing) != SIG_ERR);
	if (option("ignores_traps")) MUST(signal(SIGTRAP, SIG_IGN) != SIG_ERR);
	single = option("threads") == 1 && !option("relay") && !option("thread");
	if (option("signals")) start_sender(option("signals"));
	if (option("stream")) start_streamer();
	struct timeval every = {0, option("timer") * 1000};
	MUST(!setitimer(ITIMER_REAL, &(struct itimerval){every, every}, NULL));

	static u64 words[INPUT_WORDS];
	for (int i = 0; i < INPUT_WORDS; i++) words[i] = word(i);
	input = must_open("input", O_WRONLY | O_CREAT);
	put(input, words, sizeof words, -1);
	MUST(!close(input) && !close(must_open("reopen", O_WRONLY | O_CREAT)) && !close(must_open("replace", O_WRONLY | O_CREAT)));
	input = must_open("input", O_RDONLY);
	for (int i = 0; i < 2; i++) sources[i] = must_open("input", O_RDONLY);
	redirected = dup(sources[0]);
	appended = must_open("append", O_WRONLY | O_CREAT | O_APPEND);
	logged = must_open("log", O_WRONLY | O_CREAT);
	rewritten = must_open("rewrite", O_RDWR | O_CREAT);
	sock = socket(AF_UNIX, SOCK_STREAM, 0);
	MUST(!connect(sock, (struct sockaddr *)&(struct sockaddr_un){AF_UNIX, "echo"}, sizeof(struct sockaddr_un)));
	if (option("relay")) MUST(!pipe(to_relay) && !pipe(from_relay)), start(relay, 0);
	MUST((lowest_fd = dup(1)) >= 0 && !close(lowest_fd));

	threads = option("threads"), touches = option("touches"), cell_count = (u64)option("mib") << 17;
	MUST(threads >= 1 && threads <= MOST_THREADS && (cells = malloc(cell_count * 8)));
	for (u64 i = 0; i < cell_count; i++) sums[0] += cells[i] = word(i);
	pthread_barrier_init(&barrier, NULL, threads);
	for (long t = 1; t < threads; t++) start(worker, t);
	for (struct chore *c = chores; c->name; c++) c->every = option(c->name);
}

// AWAIT waits up to 30 s until x is true.
#define AWAIT(x) \
	for (int tries = 0; !(x) && tries < 3000; tries++) usleep(10000)

static void end(void) {
	check_memory();
	join_visitor();
	int want = threads + (option("relay") > 0), seen = ticks;
	AWAIT(count_threads() == want);
	if (count_threads() != want) wrong("the process has %d threads for %d", count_threads(), want);
	AWAIT(!option("timer") || ticks != seen);
	if (option("timer") && ticks == seen) wrong("the timer has stopped");
	if (streamer) MUST(!kill(streamer, SIGKILL) && waitpid(streamer, NULL, 0) == streamer);
	if (sender) {
		int sent, status;
		sigset_t none;
		sigemptyset(&none);
		sigprocmask(SIG_SETMASK, &none, NULL);
		close(to_sender[1]);
		get(from_sender[0], &sent, sizeof sent);
		MUST(waitpid(sender, &status, 0) == sender && status == 0);
		AWAIT(signals == sent);
		if (signals != sent) wrong("%d of %d signals have arrived", signals, sent);
	}
	MUST(wait(NULL) < 0 && errno == ECHILD);
	dprintf(1, "end %ld\n", step);
}

int main(int argc, char **argv) {
	(void)argc;
	args = argv + 1;
	begin();
	long steps = option("steps"), pause = option("pause"), busy = option("busy");
	for (; !steps || step < steps; step++) {
		if (step % 8 == 0 && !access("stop", F_OK)) break;
		work(0);
		u64 clock = now(CLOCK_MONOTONIC), tsc = __builtin_ia32_rdtsc(), random, seen = signals;
		MUST(getrandom(&random, 8, 0) == 8);
		chain = mix(mix(mix(mix(chain, clock), tsc), random), seen);
		char line[128];
		put(1, line, sprintf(line, "%ld %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", step, clock, tsc, random, seen, chain), -1);
		sprintf(record, "%08ld %016" PRIx64 "\n", step, chain);
		for (struct chore *c = chores; c->name; c++)
			if (c->every && (step + 1) % c->every == 0) c->run();
		if (step % 64 == 63) check_memory();
		for (u64 until = now(CLOCK_MONOTONIC) + busy * 1000; now(CLOCK_MONOTONIC) < until;) {}
		if (pause) usleep(pause);
	}
	end();
	return 0;
}
