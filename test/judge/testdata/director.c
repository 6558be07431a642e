// Usage: player home|slow|moved <script, or player probe, in the directory that the script uses.
// "home" and "slow" skip the moves, and "slow" pauses in their place and before each turn.
#include "player.h"

enum { PATIENCE_MS = 60000 }; // for one step

static int alive[ACTORS], pidfd[ACTORS], inotify = -1, slow;

static void flush(void) {
	fwrite(said, 1, said_size, stdout);
	said_size = 0;
}

static void born(int actor, pid_t p) {
	if ((pidfd[actor] = syscall(SYS_pidfd_open, p, 0)) < 0) die("open a pidfd");
	pid[actor] = p, known_as[actor] = outer_pid(pidfd[actor]), alive[actor] = 1;
	printf("#pid %d p%d\n", p, actor);
}

static _Noreturn void give_up(int actor, int at) {
	printf("#hung p%d %d\n", actor, at + 1);
	fflush(stdout);
	for (int a = 0; a < ACTORS; a++)
		if (alive[a]) syscall(SYS_pidfd_send_signal, pidfd[a], SIGKILL, NULL, 0);
	_exit(0);
}

static void begin(int actor, int at) { write_all(turn_pipe[actor][1], &at, sizeof at); }

// await waits until an actor has ended, or has answered. The answer is in said.
static void await(int actor, int at) {
	int races = at < lines && is(&script[at], 0, "race");
	struct pollfd p[] = {{done_pipe[actor][0], POLLIN, 0}, {pidfd[actor], POLLIN, 0}, {races ? race_descriptor(&script[at]) : -1, POLLIN, 0}};
	uint32_t size;
	while (!p[0].revents && !p[1].revents) {
		if (poll(p, 3, PATIENCE_MS) == 0) give_up(actor, at);
		if (p[2].revents) collect_race(&script[at]);
	}
	flush();
	if (!p[0].revents) alive[actor] = 0;
	else read_all(p[0].fd, &size, sizeof size), read_all(p[0].fd, said, said_size = size);
	said[said_size] = 0;
}

// say_events prints the inotify events since the last step. The kernel joins equal neighbours.
static void say_events(int at) {
	static const char *names[] = {"ACCESS", "MODIFY", "ATTRIB", "CLOSE_WRITE", "CLOSE_NOWRITE", "OPEN", "MOVED_FROM", "MOVED_TO",
	                              "CREATE", "DELETE", "DELETE_SELF", "MOVE_SELF", "", "UNMOUNT", "Q_OVERFLOW", "IGNORED"};
	static _Alignas(struct inotify_event) char b[1 << 16];
	uint32_t cookie = 0;
	if (inotify < 0) return;
	say("%d\t-\tinotify\tevents=", at + 1);
	for (ssize_t n; (n = read(inotify, b, sizeof b)) > 0;) {
		for (struct inotify_event *e = (void *)b; (char *)e < b + n; e = (void *)(e->name + e->len)) {
			say("IN_%s:%s%s%s%s,", names[__builtin_ctz(e->mask) % 16], e->wd == 1 ? "" : "d/", e->len ? e->name : ".",
			    e->mask & IN_ISDIR ? "/" : "", e->cookie && e->cookie == cookie ? ":paired" : "");
			cookie = e->cookie;
		}
	}
	say("\n");
	flush();
}

static void turn(int actor, int at) {
	int changes = exact_atime;
	for (int i = at + 1; script[i].is_call; i++) changes |= changes_times(&script[i]);
	send_away_again(actor);
	// A turn that only looks begins at once: a cache must be right without time to catch up.
	if (changes) printf("#tick %ld line%d\n", next_tick(), at + 1);
	begin(actor, at);
	await(actor, at);
	printf("#away %d\n", alive[actor] && stayed_away(actor));
	flush();
	printf("#away 0\n");
}

static void fork_actor(int parent, int child, int at) {
	send_away_again(parent);
	begin(parent, at);
	await(parent, at);
	pid_t p = atoi(said);
	said_size = 0;
	printf("#away %d\n%d\tp%d\t%s\tresult=%d\n#away 0\n", stayed_away(parent), at + 1, parent, script[at].text, p > 0);
	if (p <= 0) return;
	born(child, p);
	await(child, at);
	inherit_place(child, parent);
}

static void race(int at, int *took_part) {
	for (int a = 0; a < ACTORS; a++)
		if ((took_part[a] = alive[a])) finish_move(a), send_away_again(a);
	if (is(&script[at], 1, "rotate")) start_rotation(&script[at]);
	for (int a = 0; a < ACTORS; a++)
		if (took_part[a]) begin(a, at);
	if (script[at].n[5]) start_shuffle(took_part, script[at].n[5] == 2);
	for (int a = 0; a < ACTORS; a++)
		if (took_part[a]) await(a, at), flush();
	stop_shuffle();
}

static void say_files(const char *dir) {
	static char b[MOST_DATA];
	struct dirent **entry;
	int n = scandir(dir, &entry, NULL, alphasort);
	for (int i = 0; i < n; i++) {
		char path[1024];
		uint32_t sum = 0;
		if (entry[i]->d_name[0] == '.') continue;
		snprintf(path, sizeof path, "%s/%s", dir, entry[i]->d_name);
		say("end\t-\tfile %s\t", path);
		say_statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW);
		int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NOATIME);
		for (ssize_t size; (size = read(fd, b, sizeof b)) > 0;) sum = hash(sum, b, size);
		close(fd);
		say(" data=%08x\n", sum);
		if (entry[i]->d_type == DT_DIR) say_files(path);
	}
}

// probe prints whether each write after a stat gets a new mtime (multigrain timestamps, Linux 6.13).
static int probe(void) {
	struct stat before, after;
	int fd = open("probe", O_WRONLY | O_CREAT, 0644), fine = 1;
	for (int i = 0; i < 200; i++) {
		if (fstat(fd, &before) || pwrite(fd, "x", 1, 0) != 1 || fstat(fd, &after)) die("probe the file times");
		fine &= before.st_mtim.tv_nsec != after.st_mtim.tv_nsec;
	}
	return puts(fine ? "fine" : "coarse") < 0;
}

// read_files gives the first files an atime that further reads do not change. Only then may a host
// cache their attributes.
static void read_files(void) {
	char b[256];
	next_tick();
	for (const char **name = (const char *[]){".", "d", "d/e", "l", "b", NULL}; *name; name++) {
		int fd = open(*name, O_RDONLY);
		if (read(fd, b, 1) < 0 && getdents64(fd, b, sizeof b) < 0) die(*name);
		close(fd);
	}
}

// start follows the first line: "start disk=ext4 processes=2 watch=IN_MODIFY atime=0 read=1".
static void start(const struct line *l) {
	exact_atime = l->n[4];
	if (l->n[5]) read_files();
	if (prctl(PR_SET_CHILD_SUBREAPER, 1)) die("become a subreaper");
	for (int a = 0; a < ACTORS; a++)
		if (pipe(turn_pipe[a]) || pipe(done_pipe[a])) die("create pipes");
	if (pipe(channel[PIPE]) || fcntl(channel[PIPE][1], F_SETPIPE_SZ, 1 << 18) < 0 || socketpair(AF_UNIX, SOCK_STREAM, 0, channel[STREAM]) ||
	    socketpair(AF_UNIX, SOCK_DGRAM, 0, channel[DGRAM])) die("create the channels");
	for (int c = 0; c < CHANNELS; c++) fcntl(channel[c][0], F_SETFL, O_NONBLOCK);
	if (is(&script[lines - 1], 0, "race")) prepare_race(&script[lines - 1]);
	if (l->n[3]) { // before a process can leave: home finds a new watcher only after a while
		inotify = inotify_init1(IN_NONBLOCK);
		if (inotify_add_watch(inotify, ".", l->n[3]) < 0 || inotify_add_watch(inotify, "d", l->n[3]) < 0) die("watch the directories");
	}
	for (int a = 0; a < l->n[2]; a++)
		if ((pid[a] = fork()) == 0) close(inotify), confine(a), act(a);
	for (int a = 0; a < l->n[2]; a++) born(a, pid[a]);
}

int main(int argc, char **argv) {
	int took_part[ACTORS] = {0}, status[ACTORS] = {0};
	if (argc != 2) die("usage: player home|slow|moved|probe");
	if (!strcmp(argv[1], "probe")) return probe();
	moves_allowed = !strcmp(argv[1], "moved"), slow = !strcmp(argv[1], "slow");
	read_script();
	if (is(&script[0], 0, "outside")) return watch_from_outside();
	start(&script[0]);
	for (int at = 1; at < lines; at++) {
		const struct line *l = &script[at];
		int actor = l->n[1] % ACTORS;
		if (l->is_call) continue;
		if (slow) usleep(at * 7919 % 9000);
		if (is(l, 0, "race")) race(at, took_part);
		else if (!alive[actor]) continue;
		else if (is(l, 0, "move")) move(actor, l->word[2], is(l, 3, "&"));
		else if (is(l, 0, "turn")) turn(actor, at);
		else if (is(l, 0, "fork")) fork_actor(actor, l->n[2], at);
		else if (is(l, 0, "exit")) begin(actor, at), await(actor, at);
		else die(l->text);
		// The actors of a race may end in any order, so its events are not compared.
		if (is(l, 0, "race")) close(inotify), inotify = -1;
		say_events(at);
	}
	for (int a = 0; a < ACTORS; a++) {
		if (alive[a]) begin(a, lines), await(a, lines);
		finish_move(a);
	}
	say_events(lines);
	for (int a = 0; a < ACTORS; a++) {
		if (!pid[a]) continue;
		if (waitpid(pid[a], &status[a], 0) < 0) die("wait for an actor");
		say("end\tp%d\texit\tstatus=%d\n", a, status[a]);
	}
	say("end\t-\tfile .\t");
	say_statx(AT_FDCWD, ".", 0);
	say("\n");
	say_files(".");
	if (is(&script[lines - 1], 0, "race")) check_race(&script[lines - 1], took_part, status);
	flush();
	return 0;
}
