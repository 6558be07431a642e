// The actors append numbered lines to one log. The director, which never moves, reads and rotates
// that log, and appends lines too:
//
//   race rotate rename|truncate|cut  rounds= think= moving= batch= pause=
//
// An actor opens the log for each batch of lines. The director pauses between two looks.
// "truncate" copies and empties the log under flock. "cut" does so without a lock, like copytruncate
// of logrotate. Only "cut" may lose lines, as it does on Linux.
#include "player.h"

enum { HOW = 2, ROUNDS, THINK, MOVING, BATCH, PAUSE };
enum { DIRECTOR = ACTORS, LINE = 16, LOOKS_PER_PART = 8, MOST_PARTS = 200, MOST_BYTES = 1 << 20 };

static const char log_path[] = "../race/log";

// A part is the content of the log between two rotations.
static struct part {
	int fd; // -1 after the file was emptied
	char *seen;
	size_t size;
} part[MOST_PARTS];
static int parts, own_lines;
static const char *broken_law;
static pthread_t rotator;
static atomic_int rotating;

static int open_log(int access) { return must(open(log_path, access | O_CREAT | O_APPEND, 0644), "open the log"); }

static void format_line(char text[static 32], int writer, int number) { sprintf(text, "%d %13d\n", writer, number); }

static void append_line(int fd, int writer, int number) {
	char text[32];
	format_line(text, writer, number);
	if (write(fd, text, LINE) != LINE) die("append a line");
}

void append_lines(const struct line *r, int actor) {
	for (int n = 0; n < r->n[ROUNDS];) {
		int fd = open_log(O_WRONLY);
		if (is(r, HOW, "truncate")) must(flock(fd, LOCK_EX), "lock the log");
		do append_line(fd, actor, n++), compute(r->n[THINK]);
		while (n < r->n[ROUNDS] && n % r->n[BATCH]);
		must(close(fd), "close the log");
		usleep(r->n[THINK]); // another process can get the lock
	}
}

// reread reads a part from its start. It must begin with all bytes of the last look.
static void reread(struct part *p) {
	static char b[MOST_BYTES];
	if (p->fd < 0) return;
	size_t size = must(pread(p->fd, b, sizeof b, 0), "read the log");
	if (size < p->size || (p->size && memcmp(b, p->seen, p->size))) broken_law = "a line was taken back";
	if (!(p->seen = realloc(p->seen, size + 1))) die("allocate room for the log");
	memcpy(p->seen, b, p->size = size);
}

static void rotate(const struct line *r) {
	struct part *p = &part[parts - 1];
	if (is(r, HOW, "rename")) {
		char name[32];
		sprintf(name, "%s.%d", log_path, parts);
		must(rename(log_path, name), "rename the log");
	} else {
		if (is(r, HOW, "truncate")) must(flock(p->fd, LOCK_EX), "lock the log");
		reread(p);
		if (is(r, HOW, "cut")) p->size -= p->size % LINE; // a read beside a write can be torn
		must(ftruncate(p->fd, 0), "empty the log");
		close(p->fd), p->fd = -1;
	}
	part[parts++].fd = open_log(O_RDWR);
}

static void *keep_rotating(void *arg) {
	const struct line *r = arg;
	for (; rotating; usleep(r->n[PAUSE])) {
		for (int i = 0; i < parts; i++) reread(&part[i]);
		append_line(part[parts - 1].fd, DIRECTOR, own_lines++);
		if (own_lines % LOOKS_PER_PART == 0 && parts < MOST_PARTS) rotate(r);
	}
	return NULL;
}

void start_rotation(const struct line *r) {
	part[parts++].fd = open_log(O_RDWR);
	rotating = 1;
	if ((errno = pthread_create(&rotator, NULL, keep_rotating, (void *)r))) die("start the rotation");
}

// end_rotation runs when all actors have ended. It returns a law that is broken, or NULL.
const char *end_rotation(const struct line *r, const int *took_part) {
	int next[DIRECTOR + 1] = {0}, may_lose = is(r, HOW, "cut");
	rotating = 0;
	pthread_join(rotator, NULL);
	for (struct part *p = part; p < part + parts; p++) {
		reread(p);
		if (broken_law) return broken_law;
		if (p->size % LINE) return "a line is torn";
		for (size_t at = 0; at < p->size; at += LINE) {
			char got[32] = "", want[32];
			memcpy(got, p->seen + at, LINE);
			int writer = got[0] - '0', n = atoi(got + 1);
			format_line(want, writer, n);
			if (writer < 0 || writer > DIRECTOR || strcmp(got, want)) return "a line is torn";
			if (n < next[writer] || (n > next[writer] && (!may_lose || writer == DIRECTOR))) {
				fprintf(stderr, "part %td, byte %zu: line %d of writer %d, want line %d\n", p - part + 1, at, n, writer, next[writer]);
				return n < next[writer] ? "a line is doubled" : "a line is lost or late";
			}
			next[writer] = n + 1;
		}
	}
	for (int a = 0; a < ACTORS; a++)
		if (took_part[a] && !may_lose && next[a] != r->n[ROUNDS]) return "the last lines of an actor are lost";
	return next[DIRECTOR] == own_lines ? NULL : "the last lines of the director are lost";
}
