// In a race all actors run at once. Its results differ from run to run, so laws are checked:
//
//   race lock flock|posix|ofd  rounds= think= moving= looks= replace=  one holder of a lock
//   race publish fstat|statx   rounds= think= moving= looks=           content and mtime belong together
//   race records TARGET        rounds= think= moving= size= pause=     writes are whole, and in order
//   race log exit|close|fsync  rounds= think= moving= size= late=      no write error is lost
//
// In a log race with late=N, p0 fills the disk before the others write their last N records.
// rotation.c has one more race. With moving=1 the actors move all the time. With moving=2 they only
// leave again after they have come home.
#include "player.h"

enum { KIND = 1, HOW, ROUNDS, THINK, MOVING, LOOKS, REPLACE, SIZE = LOOKS, PAUSE = REPLACE, LATE = REPLACE };
enum { EPOCH = 1000000000, SAW_ERROR = 3, FILL_US = 100000 };

static const char counter[] = "../race/counter", records[] = "../race/records";
static int ends[2] = {-1, -1};
static char *got; // what the director has read from ends[0]
static size_t got_size;

static void broken(const char *law) { say("#broken %s\n", law); }

// must ends an actor whose call has failed in a race that expects no errors.
long must(long ret, const char *what) {
	if (ret < 0) die(what);
	return ret;
}

static long read_number(int fd) {
	char text[32] = "";
	return pread(fd, text, sizeof text - 1, 0) > 0 ? atol(text) : -1;
}

static void write_number(int fd, long n) {
	char text[32];
	must(pwrite(fd, text, sprintf(text, "%9ld\n", n), 0), "write the counter");
}

// publish replaces the counter with a new file, whose mtime follows from its content.
static void publish(int actor, long n) {
	char name[32];
	sprintf(name, "../race/new%d", actor);
	int fd = must(open(name, O_WRONLY | O_CREAT | O_TRUNC, 0644), "create a counter");
	write_number(fd, n);
	must(futimens(fd, (struct timespec[]){{0, UTIME_NOW}, {EPOCH + n, 0}}), "set the time of a counter");
	must(close(fd), "close a counter");
	must(rename(name, counter), "replace the counter");
}

// open_counter tries again after the errors that FUSE returns for a name that is being replaced.
static int open_counter(int flags) {
	int fd, tries = 0;
	while ((fd = open(counter, flags)) < 0 && (errno == ENOENT || errno == ESTALE) && ++tries < 100) {}
	return must(fd, "open the counter");
}

// look reads the counter without a lock. It must never be less than at an earlier look.
static void look(const struct line *r, long *least) {
	for (int i = 0; i < r->n[LOOKS]; i++) {
		int fd = open_counter(O_RDONLY);
		long n = read_number(fd);
		close(fd);
		if (n < 0 || (is(r, KIND, "lock") && !r->n[REPLACE])) continue; // a read beside a write can be torn
		if (n < *least) broken("an old version of a file came back");
		*least = n;
	}
}

static void count(const struct line *r, int actor) {
	long least = 0;
	for (int round = 0; round < r->n[ROUNDS];) {
		struct stat s;
		look(r, &least);
		int fd = open_counter(is(r, HOW, "flock") && r->n[REPLACE] ? O_RDONLY : O_RDWR);
		compute(r->n[THINK]);
		must(take_lock(fd, r->word[HOW], F_WRLCK, 0, 0, 1), "lock the counter");
		if (!fstat(fd, &s) && s.st_nlink) { // or else the file was replaced, and its lock is worthless
			least = read_number(fd) + 1;
			if (r->n[REPLACE]) publish(actor, least);
			else write_number(fd, least);
			round++;
		}
		must(close(fd), "close the counter");
		usleep(r->n[THINK] * ((round + actor) % 4));
	}
}

static void follow(const struct line *r) {
	long least = 0;
	for (int round = 0; round < r->n[ROUNDS]; round++) {
		struct stat s;
		struct statx x;
		look(r, &least);
		int fd = open_counter(O_RDONLY);
		long n = read_number(fd);
		compute(r->n[THINK]);
		int failed = is(r, HOW, "fstat") ? fstat(fd, &s) : statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS, &x);
		if (n >= 0 && !failed && (is(r, HOW, "fstat") ? s.st_mtime : x.stx_mtime.tv_sec) != EPOCH + n) broken("content and mtime of a file do not belong together");
		close(fd);
	}
}

static char *record(int actor, int round, long size) {
	static char b[MOST_DATA];
	memset(b, 'A' + (actor + ACTORS * round) % 56, size);
	b[0] = actor;
	memcpy(b + 1, &round, sizeof round);
	return b;
}

static void write_records(const struct line *r, int actor) {
	int fd = is(r, HOW, "append") ? must(open(records, O_WRONLY | O_APPEND), "open the records") : ends[1];
	for (int round = 0; round < r->n[ROUNDS]; round++, compute(r->n[THINK])) {
		if (write(fd, record(actor, round, r->n[SIZE]), r->n[SIZE]) == r->n[SIZE]) continue;
		broken("a small write failed or was cut");
		return;
	}
}

static char *log_name(int actor) {
	static char name[32];
	sprintf(name, "../race/log%d", actor);
	return name;
}

// write_log ends the actor. Its status is 0 if no call has failed.
static void write_log(const struct line *r, int actor) {
	int fd = open(log_name(actor), O_WRONLY | O_CREAT, 0644);
	for (int round = 0; round < r->n[ROUNDS]; round++, compute(r->n[THINK])) {
		if (round == r->n[ROUNDS] - r->n[LATE]) compute(FILL_US);
		if (write(fd, record(actor, round, r->n[SIZE]), r->n[SIZE]) != r->n[SIZE]) _exit(SAW_ERROR);
	}
	_exit((is(r, HOW, "close") && close(fd)) || (is(r, HOW, "fsync") && fsync(fd)) ? SAW_ERROR : 0);
}

// fill_late ends the actor. It fills the disk when a log lacks only its last records.
static void fill_late(const struct line *r) {
	struct stat s = {0};
	for (int i = 0; i < 200 && s.st_size < (r->n[ROUNDS] - r->n[LATE]) * r->n[SIZE]; i++) usleep(1000), stat(log_name(1 + i % (ACTORS - 1)), &s);
	fill_disk(0);
	_exit(SAW_ERROR);
}

// prepare_race runs before the actors exist, which inherit its descriptors.
void prepare_race(const struct line *r) {
	if (is(r, KIND, "lock") || is(r, KIND, "publish")) publish(0, 0);
	if (!is(r, KIND, "records")) return;
	if (!(got = malloc(ACTORS * r->n[ROUNDS] * r->n[SIZE] + MOST_DATA))) die("allocate room for the records");
	if (is(r, HOW, "pipe")) must(pipe(ends), "create a pipe");
	else if (is(r, HOW, "stream") || is(r, HOW, "dgram")) must(socketpair(AF_UNIX, is(r, HOW, "dgram") ? SOCK_DGRAM : SOCK_STREAM, 0, ends), "create sockets");
	else ends[1] = must(open(records, O_WRONLY | O_CREAT, 0644), "create the records"), ends[0] = must(open(records, O_RDONLY), "open the records");
	must(fcntl(ends[0], F_SETFL, O_NONBLOCK), "set O_NONBLOCK");
}

void run_race(const struct line *r, int actor) {
	if (is(r, KIND, "lock")) count(r, actor);
	else if (is(r, KIND, "rotate")) append_lines(r, actor);
	else if (is(r, KIND, "records")) write_records(r, actor);
	else if (is(r, KIND, "log") && (actor || !r->n[LATE])) write_log(r, actor);
	else if (is(r, KIND, "log")) fill_late(r);
	else if (actor) follow(r);
	else for (int n = 1; n <= r->n[ROUNDS]; n++) publish(actor, n), usleep(2 * r->n[THINK]);
}

// race_descriptor returns the descriptor that the director must read during the race, or -1.
int race_descriptor(const struct line *r) { return is(r, HOW, "append") || is(r, HOW, "position") ? -1 : ends[0]; }

static ssize_t read_records(const struct line *r) {
	ssize_t n = read(ends[0], got + got_size, MOST_DATA);
	if (n <= 0) return 0;
	if (is(r, HOW, "dgram") && n != r->n[SIZE]) broken("a datagram has another size");
	if (got_size + n > (size_t)(ACTORS * r->n[ROUNDS] * r->n[SIZE])) broken("records were written twice");
	else got_size += n;
	return n;
}

// collect_race reads records. It pauses now and then, so that the writers have to wait.
void collect_race(const struct line *r) {
	size_t before = got_size;
	read_records(r);
	if (before / 100000 != got_size / 100000) usleep(r->n[PAUSE]);
}

static void check_records(const struct line *r, const int *took_part) {
	int next[ACTORS] = {0};
	long size = r->n[SIZE];
	while (read_records(r)) {}
	for (char *p = got; p < got + got_size; p += size) {
		if (p + size > got + got_size || (unsigned)*p >= ACTORS || memcmp(p, record(*p, next[(int)*p]++, size), size)) {
			broken("a record is torn or out of order");
			return;
		}
	}
	for (int a = 0; a < ACTORS; a++)
		if (took_part[a] && next[a] != r->n[ROUNDS]) broken("records are missing");
}

static void check_log(const struct line *r, int actor) {
	static char b[MOST_DATA];
	int fd = open(log_name(actor), O_RDONLY), round = 0;
	long size = r->n[SIZE];
	while (read(fd, b, size) == size && !memcmp(b, record(actor, round, size), size)) round++;
	if (round != r->n[ROUNDS]) broken("status 0, but the file is cut");
	close(fd);
}

// check_race runs when all actors have ended.
void check_race(const struct line *r, const int *took_part, const int *status) {
	long actors = 0;
	for (int a = 0; a < ACTORS; a++) {
		actors += took_part[a];
		if (is(r, KIND, "log") && took_part[a] && status[a] == 0) check_log(r, a);
	}
	const char *law = is(r, KIND, "rotate") ? end_rotation(r, took_part) : NULL;
	if (law) broken(law);
	if (is(r, KIND, "records")) check_records(r, took_part);
	if (is(r, KIND, "lock") && read_number(open_counter(O_RDONLY)) != actors * r->n[ROUNDS]) broken("two processes held one lock");
	say("#raced %ld\n", actors * r->n[ROUNDS]);
}
