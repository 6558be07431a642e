// The laws for the outputs of a watched job. They compare with the job's progress, not with a clock.
#include "outside.h"

// On Linux a saved file is never torn while its writer rests. Home makes held calls one by one, and
// may need a copy for a new file. So a file may be torn during this number of naps in a row.
enum { MOST_TORN_NAPS = 25 };

atomic_int terminals_repeat; // a takeover may have happened

static char got[MOST_SAVED], wanted[MOST_SAVED];

// breaks reports each law once. o is NULL if the law is not about one output.
void breaks(const struct output *o, const char *law, const char *format, ...) {
	static const char *reported[32];
	int i = 0;
	for (; reported[i]; i++)
		if (!strcmp(reported[i], law)) return;
	reported[i] = law;
	char detail[2048];
	va_list args;
	va_start(args, format);
	vsnprintf(detail, sizeof detail, format, args);
	va_end(args);
	if (o) printf("#broken %s %s: %s\t%s: %s\n", o->call->word[0], o->call->word[WAY], law, o->call->text, detail);
	else printf("#broken %s\t%s\n", law, detail);
}

// read_file returns -1 if the file is missing.
static long read_file(const char *name, char *to, long size, long offset) {
	int fd = open(name, O_RDONLY);
	if (fd < 0) return -1;
	long n = pread(fd, to, size, offset);
	close(fd);
	return n;
}

// progress returns the position of the job's descriptor PROGRESS, or 0 if the job has ended.
long progress(void) {
	char name[64], text[64] = "";
	snprintf(name, sizeof name, "/proc/%d/fdinfo/%d", pid[0], PROGRESS);
	read_file(name, text, sizeof text - 1, 0);
	return atol(text + strlen("pos:"));
}

static int is_terminal(const struct output *o) { return is(o->call, 0, "terminal"); }

static int repeats(const struct output *o) { return is_terminal(o) && terminals_repeat; }

// rounds_of returns how often the job has made the call of o, when it has finished so many calls in all.
static long rounds_of(const struct output *o, long finished) { return (finished + calls - 1 - (o - outputs)) / calls; }

// take reads and checks up to most bytes of a log, pipe or terminal. It returns the result of read.
static long take(struct output *o, long most) {
	if (most > MOST_SAVED) most = MOST_SAVED;
	long n = has_reader(o) ? read(o->reader, got, most) : read_file(o->name, got, most, o->bytes);
	for (long i = 0; i < n && !o->spoiled && !repeats(o); i++) {
		o->spoiled = got[i] != stream_byte(o->bytes + i);
		if (o->spoiled) breaks(o, "a write is dropped or doubled", "byte %ld is wrong", o->bytes + i);
	}
	if (n > 0) o->bytes += n;
	return n;
}

// look_at_saved reports whether it has found a later version.
static int look_at_saved(struct output *o) {
	char name[64];
	long version = 0, before = o->version;
	saved_name(o, before + 1, name);
	long size = read_file(name, got, sizeof got, 0);
	if (size < 0 && is(o->call, WAY, "new")) {
		saved_name(o, before, name);
		size = read_file(name, got, sizeof got, 0);
	}
	if (size >= (long)sizeof version) memcpy(&version, got, sizeof version);
	int known = version >= 0 && version <= script[0].n[JOB_ROUNDS];
	o->torn = !known || size != saved_content(o, version, wanted) || memcmp(got, wanted, size);
	if (o->torn && is(o->call, WAY, "rename")) breaks(o, "a renamed file is not whole", "it has %ld bytes", size);
	if (o->torn) return 0;
	if (version < before) breaks(o, "a save is taken back", "version %ld follows %ld", version, before);
	o->version = version, o->torn_naps = 0;
	return version > before;
}

static void look_at_all(struct output *o) {
	if (is(o->call, 0, "save")) while (look_at_saved(o)) {}
	else if (!is(o->call, 0, "rest")) while (take(o, MOST_SAVED) > 0) {}
}

static void check_room(struct output *o, long finished) {
	long capacity = fcntl(o->reader, F_GETPIPE_SZ); // home may enlarge a pipe; -1 for a terminal
	if (capacity > o->capacity) o->capacity = capacity;
	long unread = rounds_of(o, finished) * round_size(o) - o->bytes;
	if (unread > o->capacity && !o->spoiled) breaks(o, "writes succeed without room", "%ld bytes are unread, and %ld fit", unread, o->capacity);
}

// look_at_job looks once at each output of the living job.
void look_at_job(int reading, int quickly) {
	static long last;
	long before = progress();
	for (struct output *o = outputs; o < outputs + calls; o++) {
		if (!has_reader(o)) {
			look_at_all(o);
			continue;
		}
		check_room(o, before >> NAP_BITS);
		if (quickly) look_at_all(o);
		else if (reading) take(o, o->call->n[READS]);
	}
	int in_new_nap = before != last && before % (1 << NAP_BITS) && progress() == before;
	last = before;
	for (struct output *o = outputs; o < outputs + calls && in_new_nap; o++) {
		o->torn_naps += o->torn;
		if (o->torn_naps > MOST_TORN_NAPS) breaks(o, "the file stays neither old nor new", "the last whole version was %ld", o->version);
	}
}

// look_at_end takes what is there when wait has returned. A read would make room for a late writer,
// so it measures all pipes first.
void look_at_end(void) {
	int unread[MOST_CALLS] = {0};
	for (int i = 0; i < calls; i++)
		if (is(outputs[i].call, 0, "pipe")) must(ioctl(outputs[i].reader, FIONREAD, &unread[i]), "FIONREAD");
	for (int i = 0; i < calls; i++) {
		if (!is(outputs[i].call, 0, "pipe")) look_at_all(&outputs[i]);
		while (unread[i] > 0) unread[i] -= must(take(&outputs[i], unread[i]), "read a pipe");
	}
}

// fits reports whether o can be the output of a job that has finished so many calls. If the job was
// killed, it may have begun the next one.
static int fits(const struct output *o, long finished, int killed) {
	long rounds = rounds_of(o, finished);
	int begun = killed && finished % calls == o - outputs && rounds < script[0].n[JOB_ROUNDS];
	if (is(o->call, 0, "rest") || o->spoiled) return 1;
	if (is(o->call, 0, "save")) return o->torn ? begun && o->version <= rounds + 1 : o->version == rounds;
	return o->bytes >= rounds * round_size(o) && (o->bytes <= (rounds + begun) * round_size(o) || repeats(o));
}

// has_moment reports whether n outputs fit one moment, at which the job has finished at least least
// calls. A stalled terminal cannot take the screenful that home holds, so it is left out.
static int has_moment(const struct output *o, int n, long least, int status, int stalled) {
	for (long finished = least; finished <= script[0].n[JOB_ROUNDS] * calls; finished++) {
		int all = WIFSIGNALED(status) || finished % (STATUS_ROUNDS * calls) == WEXITSTATUS(status) * calls;
		for (int i = 0; i < n && all; i++) all = (stalled && is_terminal(&o[i])) || fits(&o[i], finished, WIFSIGNALED(status));
		if (all) return 1;
	}
	return 0;
}

static void describe_outputs(char *to) {
	for (struct output *o = outputs; o < outputs + calls; o++) {
		if (is(o->call, 0, "save")) to += sprintf(to, "; save: %sversion %ld", o->torn ? "torn after " : "", o->version);
		else if (!is(o->call, 0, "rest")) to += sprintf(to, "; %s: %ld rounds and %ld bytes", o->call->word[0], o->bytes / round_size(o), o->bytes % round_size(o));
	}
}

// check_moment checks the result of look_at_end. The job had finished least calls before the signal.
void check_moment(long least, int status, int stalled) {
	char state[100 * (MOST_CALLS + 1)];
	int size = sprintf(state, "status %#x after at least %ld rounds and %ld calls", status, least / calls, least % calls);
	describe_outputs(state + size);
	int each_fits = 1;
	for (struct output *o = outputs; o < outputs + calls; o++) {
		if (has_moment(o, 1, least, status, stalled)) continue;
		each_fits = 0;
		breaks(o, o->torn ? "the end leaves the file neither old nor new" : "output is missing at the end", "%s", state);
	}
	if (each_fits && !has_moment(outputs, calls, least, status, stalled)) breaks(NULL, "the outputs disagree on the moment of the end", "%s", state);
}

// check_silence checks that nothing follows look_at_end.
void check_silence(int stalled) {
	usleep(100000);
	for (struct output *o = outputs; o < outputs + calls; o++) {
		struct output before = *o;
		if (stalled && is_terminal(o)) continue;
		if (has_reader(o) && !poll(&(struct pollfd){o->reader, POLLIN, 0}, 1, 30000)) breaks(o, "it stays open after the end", "no end of file in 30 s");
		look_at_all(o);
		if (o->bytes != before.bytes || o->version != before.version || o->torn != before.torn)
			breaks(o, "output follows the end", "%ld bytes, %ld versions", o->bytes - before.bytes, o->version - before.version);
	}
}
