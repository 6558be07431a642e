// The job that the player watches from outside, and the content of its outputs.
#include "outside.h"

enum { NAP = 8000, PAGE = 4096 }; // a nap, in microseconds, outlasts the host's answers to lseek

struct output outputs[MOST_CALLS];
int calls;

static char data[MOST_SAVED];
static volatile sig_atomic_t finishing;

int has_reader(const struct output *o) { return is(o->call, 0, "pipe") || is(o->call, 0, "terminal"); }

long round_size(const struct output *o) { return o->call->n[SIZE] * o->call->n[WRITES]; }

char stream_byte(long offset) {
	uint64_t mixed = (offset + 1) * 0x9e3779b97f4a7c15;
	return (mixed ^ mixed >> 29) * 0xbf58476d1ce4e5b9 >> 56;
}

// saved_content returns the size of a version, which begins with its number. Versions grow and shrink.
long saved_content(const struct output *o, long version, char *to) {
	long size = sizeof version + round_size(o) * (2 + version % 3) / 4;
	for (long i = 0; i < size; i++) to[i] = stream_byte(version * MOST_SAVED + i);
	memcpy(to, &version, sizeof version);
	return size;
}

void saved_name(const struct output *o, long version, char name[static 64]) {
	snprintf(name, 64, "%s.%ld", o->name, is(o->call, WAY, "new") ? version : 0);
}

static void put(int fd, const char *from, long size) {
	while (size > 0) {
		long n = write(fd, from, size);
		if (n > 0) from += n, size -= n;
		else if (errno == EAGAIN) poll(&(struct pollfd){fd, POLLOUT, 0}, 1, -1);
		else if (errno != EINTR) die("write of the job");
	}
}

static int open_to_write(const char *name, int flags) { return must(open(name, O_WRONLY | O_CREAT | flags, 0644), name); }

static int begin_save(const struct output *o, const char *name) {
	if (is(o->call, WAY, "rename")) return open_to_write("unfinished", O_TRUNC);
	if (is(o->call, WAY, "trunc") || is(o->call, WAY, "new")) return open_to_write(name, O_TRUNC);
	if (is(o->call, WAY, "cut-last")) return open_to_write(name, 0);
	int fd = is(o->call, WAY, "kept") ? o->writer : open_to_write(name, 0);
	must(lseek(fd, 0, SEEK_SET), "lseek");
	must(ftruncate(fd, 0), "ftruncate");
	return fd;
}

static void save(const struct output *o, long version) {
	char name[64];
	saved_name(o, version, name);
	long size = saved_content(o, version, data), part = size / o->call->n[WRITES] + 1;
	int fd = begin_save(o, name);
	for (long at = 0; at < size; at += part) put(fd, data + at, size - at < part ? size - at : part);
	if (is(o->call, WAY, "cut-last")) must(ftruncate(fd, size), "ftruncate");
	if (!is(o->call, WAY, "kept")) must(close(fd), "close");
	if (is(o->call, WAY, "rename")) must(rename("unfinished", name), "rename");
}

static void send_records(const struct output *o, long round) {
	int reopens = is(o->call, WAY, "reopened");
	int fd = reopens ? open_to_write(o->name, O_APPEND) : o->writer;
	long offset = round * round_size(o), size = o->call->n[SIZE];
	for (long record = 0; record < o->call->n[WRITES]; record++) {
		for (long i = 0; i < size; i++) data[i] = stream_byte(offset++);
		put(fd, data, size);
	}
	if (reopens) must(close(fd), "close");
}

static void show_progress(long finished, long nap) { must(lseek(PROGRESS, finished << NAP_BITS | nap, SEEK_SET), "lseek"); }

static void dirty(volatile char *memory) {
	for (long page = 0; page < script[0].n[JOB_PAGES]; page++) memory[page * PAGE]++;
}

// submit is silent after its save, because any later call could deliver a write that is late.
static void submit(const struct output *o, volatile char *memory) {
	dirty(memory);
	save(o, 1);
	for (int64_t end = now(CLOCK_MONOTONIC) + SILENCE; now(CLOCK_MONOTONIC) < end;) usleep(NAP);
	show_progress(o - outputs + 1, 0);
}

// rest stands for computing. The job is never idle for long, and its dirty pages make copies dear.
static void rest(long finished, long naps, volatile char *memory) {
	dirty(memory);
	for (long nap = 1; nap <= naps && !finishing; nap++) {
		show_progress(finished, nap);
		usleep(NAP);
	}
	show_progress(finished, 0);
}

static void note_signal(int number) {
	if (number == SIGHUP) finishing = 1;
}

// run_job rests after its last round. After SIGHUP it finishes the current round, and exits.
static _Noreturn void run_job(int gate) {
	signal(SIGINT, SIG_DFL); // a shell ignores it for commands in the background
	sigaction(SIGHUP, &(struct sigaction){.sa_handler = note_signal}, NULL);
	sigaction(SIGUSR1, &(struct sigaction){.sa_handler = note_signal}, NULL);
	sigaction(SIGUSR2, &(struct sigaction){.sa_handler = note_signal, .sa_flags = SA_RESTART}, NULL);
	int fd = must(open("b", O_RDONLY), "open b");
	must(dup2(fd, PROGRESS), "dup2");
	close(fd);
	char *memory = calloc(script[0].n[JOB_PAGES] + 1, PAGE), go;
	if (!memory) die("allocate the job's memory");
	rest(0, 0, memory);
	write_all(gate, "", 1);
	must(TEMP_FAILURE_RETRY(read(gate, &go, 1)), "wait for the watcher");
	long round = 0;
	for (; round < script[0].n[JOB_ROUNDS] && !finishing; round++)
		for (int i = 0; i < calls; i++) {
			const struct output *o = &outputs[i];
			if (is(o->call, 0, "rest")) rest(round * calls + i, o->call->n[NAPS], memory);
			else if (is(o->call, 0, "save")) save(o, round + 1);
			else if (!is(o->call, 0, "submit")) send_records(o, round);
			else if (round == 0) submit(o, memory);
		}
	rest(round * calls, (1 << NAP_BITS) - 1, memory);
	_exit(round % STATUS_ROUNDS);
}

static void open_pipe(struct output *o) {
	int ends[2];
	must(pipe(ends), "create a pipe");
	o->reader = ends[0], o->writer = ends[1];
	if (o->call->n[CAPACITY]) must(fcntl(o->writer, F_SETPIPE_SZ, o->call->n[CAPACITY]), "set the size of a pipe");
	o->capacity = must(fcntl(o->writer, F_GETPIPE_SZ), "get the size of a pipe");
}

static void open_terminal(struct output *o) {
	struct termios mode;
	o->reader = must(posix_openpt(O_RDWR | O_NOCTTY), "create a terminal");
	must(unlockpt(o->reader), "unlock a terminal");
	o->writer = must(open(ptsname(o->reader), O_RDWR | O_NOCTTY), "open a terminal");
	must(tcgetattr(o->writer, &mode), "tcgetattr");
	cfmakeraw(&mode);
	mode.c_iflag |= IXON;
	must(tcsetattr(o->writer, TCSANOW, &mode), "tcsetattr");
	o->capacity = 128 << 10; // Linux takes up to 68 KiB
}

static void open_output(struct output *o) {
	const struct line *l = o->call;
	char name[64];
	if (is(l, 0, "rest")) return;
	int saves = is(l, 0, "save") || is(l, 0, "submit");
	long buffered = saves ? round_size(o) : l->n[SIZE];
	if (l->n[SIZE] < 1 || l->n[WRITES] < 1 || buffered > MOST_SAVED / 2) die(l->text);
	if (is(l, 0, "pipe")) open_pipe(o);
	else if (is(l, 0, "terminal")) open_terminal(o);
	else if (is(l, 0, "append")) o->writer = open_to_write(o->name, O_APPEND);
	else if (saves) {
		saved_name(o, 0, name);
		o->writer = open_to_write(name, 0);
		save(o, 0);
	} else die(l->text);
	if (is(l, WAY, "nonblocking")) fcntl(o->writer, F_SETFL, O_NONBLOCK);
	if (has_reader(o)) fcntl(o->reader, F_SETFL, O_NONBLOCK);
	else if (!is(l, WAY, "kept")) close(o->writer), o->writer = -1;
}

// start_job returns when the job is ready to move. Its first round begins after a write to *gate.
pid_t start_job(int *gate) {
	int ends[2];
	char ready;
	for (; script[1 + calls].is_call; calls++) {
		if (calls == MOST_CALLS) die("the job has too many calls");
		struct output *o = &outputs[calls];
		*o = (struct output){.call = &script[1 + calls], .writer = -1, .reader = -1};
		snprintf(o->name, sizeof o->name, "out%d", calls);
		open_output(o);
	}
	if (!calls) die("the job has no calls");
	must(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), "create the gate");
	pid_t job = must(fork(), "start the job");
	for (int i = 0; i < calls; i++) close(job ? outputs[i].writer : outputs[i].reader);
	close(ends[job ? 1 : 0]);
	if (!job) run_job(ends[1]);
	*gate = ends[0];
	read_all(*gate, &ready, 1);
	return job;
}
