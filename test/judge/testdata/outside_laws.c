// The laws for the outputs of a watched job. They compare with the job's progress. Only look_at_submitted needs a clock.
#include "outside.h"

static const char edit[] = "the watcher has edited this file\n";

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

// rounds_of returns how often the job has made the call of o, when it has finished so many calls in all.
static long rounds_of(const struct output *o, long finished) { return (finished + calls - 1 - (o - outputs)) / calls; }

// take reads and checks up to most bytes of a log, pipe or terminal. It returns the result of read.
static long take(struct output *o, long most) {
	if (most > MOST_SAVED) most = MOST_SAVED;
	long n = has_reader(o) ? read(o->reader, got, most) : read_file(o->name, got, most, o->bytes);
	for (long i = 0; i < n && !o->spoiled; i++) {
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
	o->version = version;
	return version > before;
}

static void edit_file(struct output *o, const char *name) {
	int fd = must(open(name, O_WRONLY | O_TRUNC), "open the submitted file");
	write_all(fd, edit, sizeof edit);
	close(fd);
	o->edited = 1;
}

// look_at_submitted checks that the file was whole a second after its last write had returned. Then it
// edits the file. Later looks check that the edit survives.
static void look_at_submitted(struct output *o) {
	char name[64];
	saved_name(o, 0, name);
	if (o->edited) {
		long size = read_file(name, got, sizeof got, 0);
		if (size != sizeof edit || memcmp(got, edit, size)) breaks(o, "a later edit is lost", "the file has %ld bytes", size);
		return;
	}
	long finished = progress() >> NAP_BITS, began = now(CLOCK_MONOTONIC);
	look_at_saved(o);
	if (o->torn || o->version == 0) o->missed = began;
	if (rounds_of(o, finished) == 0) return;
	long late = o->missed - (began - SILENCE); // the write has returned at least SILENCE before the progress
	if (late >= SECOND) breaks(o, "a write is missing a second after it has returned", "it was missing after %ld ms", late / 1000000);
	edit_file(o, name);
}

static void look_at_all(struct output *o) {
	if (is(o->call, 0, "save")) while (look_at_saved(o)) {}
	else if (is(o->call, 0, "submit")) look_at_submitted(o);
	else if (!is(o->call, 0, "rest")) while (take(o, MOST_SAVED) > 0) {}
}

static void check_room(struct output *o, long finished) {
	long unread = rounds_of(o, finished) * round_size(o) - o->bytes;
	if (unread > o->capacity && !o->spoiled) breaks(o, "writes succeed without room", "%ld bytes are unread, and %ld fit", unread, o->capacity);
}

static int bytes_in_pipe(const struct output *o) {
	int unread;
	must(ioctl(o->reader, FIONREAD, &unread), "FIONREAD");
	return unread;
}

// lacks_writes reports whether o, which the watcher has just looked at, lacks any of so many finished calls.
// A terminal passes its bytes on in the background, and a torn file belongs to a later save.
static int lacks_writes(const struct output *o, long finished) {
	long rounds = rounds_of(o, finished);
	if (is(o->call, 0, "save")) return !o->torn && o->version < rounds;
	if (is(o->call, 0, "append")) return o->bytes < rounds * round_size(o);
	return is(o->call, 0, "pipe") && o->bytes + bytes_in_pipe(o) < rounds * round_size(o);
}

// look_at_job looks once at each output of the living job.
void look_at_job(int reading, int quickly) {
	long before = progress(), finished = before >> NAP_BITS;
	for (struct output *o = outputs; o < outputs + calls; o++) {
		if (has_reader(o)) check_room(o, finished);
		if (!has_reader(o) || quickly) look_at_all(o);
		else if (reading) take(o, o->call->n[READS]);
		if (lacks_writes(o, finished)) breaks(o, "a write is missing after a later call", "the job has finished %ld rounds of it", rounds_of(o, finished));
	}
	int has_rested = before % (1 << NAP_BITS) && progress() == before;
	for (struct output *o = outputs; o < outputs + calls && has_rested; o++)
		if (is(o->call, 0, "save") && o->torn) breaks(o, "the file is neither old nor new while the job rests", "the last whole version was %ld", o->version);
}

// look_at_end takes what is there when wait has returned. A read would make room for a late writer,
// so it measures all pipes first.
void look_at_end(void) {
	int unread[MOST_CALLS] = {0};
	for (int i = 0; i < calls; i++)
		if (is(outputs[i].call, 0, "pipe")) unread[i] = bytes_in_pipe(&outputs[i]);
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
	if (is(o->call, 0, "rest") || is(o->call, 0, "submit") || o->spoiled) return 1;
	if (is(o->call, 0, "save")) return o->torn ? begun && o->version <= rounds + 1 : o->version == rounds;
	return o->bytes >= rounds * round_size(o) && o->bytes <= (rounds + begun) * round_size(o);
}

// has_moment reports whether n outputs fit one moment, at which the job has finished at least least calls.
static int has_moment(const struct output *o, int n, long least, int status) {
	for (long finished = least; finished <= script[0].n[JOB_ROUNDS] * calls; finished++) {
		int all = WIFSIGNALED(status) || finished % (STATUS_ROUNDS * calls) == WEXITSTATUS(status) * calls;
		for (int i = 0; i < n && all; i++) all = fits(&o[i], finished, WIFSIGNALED(status));
		if (all) return 1;
	}
	return 0;
}

static void describe_outputs(char *to) {
	for (struct output *o = outputs; o < outputs + calls; o++) {
		if (is(o->call, 0, "save") || is(o->call, 0, "submit")) to += sprintf(to, "; %s: %sversion %ld", o->call->word[0], o->torn ? "torn after " : "", o->version);
		else if (!is(o->call, 0, "rest")) to += sprintf(to, "; %s: %ld rounds and %ld bytes", o->call->word[0], o->bytes / round_size(o), o->bytes % round_size(o));
	}
}

// check_moment checks the result of look_at_end. The job had finished least calls before the signal.
void check_moment(long least, int status) {
	char state[100 * (MOST_CALLS + 1)];
	int size = sprintf(state, "status %#x after at least %ld rounds and %ld calls", status, least / calls, least % calls);
	describe_outputs(state + size);
	int each_fits = 1;
	for (struct output *o = outputs; o < outputs + calls; o++) {
		if (has_moment(o, 1, least, status)) continue;
		each_fits = 0;
		breaks(o, o->torn ? "the end leaves the file neither old nor new" : "output is missing at the end", "%s", state);
	}
	if (each_fits && !has_moment(outputs, calls, least, status)) breaks(NULL, "the outputs disagree on the moment of the end", "%s", state);
}

// check_silence checks that nothing follows look_at_end.
void check_silence(void) {
	usleep(100000);
	for (struct output *o = outputs; o < outputs + calls; o++) {
		struct output before = *o;
		if (has_reader(o) && !poll(&(struct pollfd){o->reader, POLLIN, 0}, 1, 30000)) breaks(o, "it stays open after the end", "no end of file in 30 s");
		look_at_all(o);
		if (o->bytes != before.bytes || o->version != before.version || o->torn != before.torn)
			breaks(o, "output follows the end", "%ld bytes, %ld versions", o->bytes - before.bytes, o->version - before.version);
	}
}
