// The actors: each waits for its turn, makes the calls of that turn, and reports their results.
#include "player.h"

int turn_pipe[ACTORS][2], done_pipe[ACTORS][2], channel[CHANNELS][2];
int exact_atime;

enum { MAP_SIZE = 3 * 4096 };

static int me, file[SLOTS] = {-1, -1, -1, -1};
static struct { volatile char *at; int writable; ino_t shared_inode; off_t size; } mapping[SLOTS];
static char data[MOST_DATA];
static sigjmp_buf fault;

static void on_fault(int signal) { siglongjmp(fault, signal); }

static int result(long ret) {
	if (ret < 0) say("result=%s", strerrorname_np(errno));
	else say("result=%ld", ret);
	return ret >= 0;
}

static void result_data(long ret) {
	if (result(ret)) say(" data=%08x", hash(0, data, ret));
}

// A short write is marked, because it shows a full disk as an error does.
static void result_write(long ret, long size) {
	if (result(ret) && ret < size) say(" short=1");
}

// pattern returns bytes that differ from call to call.
static char *pattern(uint32_t seed, long size) {
	for (long i = 0; i < size; i++) data[i] = 'a' + ((seed = seed * 1664525 + 1013904223) >> 24) % 26;
	return data;
}

static void say_stat(int ret, const struct stat *s) {
	if (!result(ret)) return;
	say(" ino=%lu dev=%lu mode=%o nlink=%lu uid=%u gid=%u size=%ld blocks=%ld blksize=%ld rdev=%lu", s->st_ino, s->st_dev,
	    s->st_mode, s->st_nlink, s->st_uid, s->st_gid, s->st_size, s->st_blocks, s->st_blksize, s->st_rdev);
	say(" atime=%ld%09ld mtime=%ld%09ld ctime=%ld%09ld", s->st_atim.tv_sec, s->st_atim.tv_nsec, s->st_mtim.tv_sec,
	    s->st_mtim.tv_nsec, s->st_ctim.tv_sec, s->st_ctim.tv_nsec);
}

void say_statx(int fd, const char *name, int flags) {
	struct statx s;
	if (!result(statx(fd, name, flags, STATX_BASIC_STATS | STATX_BTIME, &s))) return;
	say(" ino=%llu dev=%lu mode=%o nlink=%u uid=%u gid=%u size=%llu blocks=%llu blksize=%u rdev=%lu", s.stx_ino,
	    makedev(s.stx_dev_major, s.stx_dev_minor), s.stx_mode, s.stx_nlink, s.stx_uid, s.stx_gid, s.stx_size, s.stx_blocks,
	    s.stx_blksize, makedev(s.stx_rdev_major, s.stx_rdev_minor));
	say(" mask=%x attributes=%llx/%llx mount=%llu", s.stx_mask, s.stx_attributes, s.stx_attributes_mask, s.stx_mnt_id);
	say(" atime=%lld%09u mtime=%lld%09u ctime=%lld%09u btime=%lld%09u", s.stx_atime.tv_sec, s.stx_atime.tv_nsec,
	    s.stx_mtime.tv_sec, s.stx_mtime.tv_nsec, s.stx_ctime.tv_sec, s.stx_ctime.tv_nsec, s.stx_btime.tv_sec, s.stx_btime.tv_nsec);
}

// say_new reports the inode of a new file, because a file system may use a number again.
static void say_new(int fd, const char *name) {
	struct stat s;
	if (!fstatat(fd, name, &s, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW)) say(" new=%lu", s.st_ino);
}

static void say_list(const char *name) {
	struct dirent **entry;
	int n = scandir(name, &entry, NULL, alphasort);
	if (!result(n)) return;
	say(" names=");
	for (int i = 0; i < n; free(entry[i++])) say("%s:%d,", entry[i]->d_name, entry[i]->d_type);
	free(entry);
}

static struct timespec file_time(long v) {
	return v == UTIME_NOW || v == UTIME_OMIT ? (struct timespec){0, v} : (struct timespec){1000000000 + v, v};
}

// take_lock makes a call for a lock of the kind flock, posix or ofd.
int take_lock(int fd, const char *kind, int type, long start, long size, int wait) {
	struct flock f = {.l_type = type, .l_start = start, .l_len = size};
	if (!strcmp(kind, "flock")) return flock(fd, (type == F_WRLCK ? LOCK_EX : type == F_RDLCK ? LOCK_SH : LOCK_UN) | (wait ? 0 : LOCK_NB));
	if (!strcmp(kind, "ofd")) return fcntl(fd, wait ? F_OFD_SETLKW : F_OFD_SETLK, &f);
	return fcntl(fd, wait ? F_SETLKW : F_SETLK, &f);
}

// fill_disk writes to a file outside the compared directory until that fails, and then frees room
// bytes. It returns -1.
int fill_disk(long room) {
	int fd = open("../race/filler", O_WRONLY | O_CREAT | O_APPEND, 0644), error;
	if (fd < 0) return -1;
	for (long size = 1 << 16; size >= 1 << 12; size /= 4)
		while (write(fd, data, size) > 0) {}
	error = errno;
	if (room && ftruncate(fd, lseek(fd, 0, SEEK_END) - room) && errno != EINVAL) error = errno;
	close(fd);
	errno = error;
	return -1;
}

// release closes the descriptor of a slot that is about to get another one.
static void release(int *fd) {
	if (*fd >= 0 && close(*fd)) say("close=%s ", strerrorname_np(errno));
	*fd = -1;
}

static int name_call(const struct line *c, uint32_t seed) {
	const char *name = c->word[1];
	struct stat s;
	if (is(c, 0, "stat")) say_stat(fstatat(AT_FDCWD, name, &s, c->n[2]), &s);
	else if (is(c, 0, "statx")) say_statx(AT_FDCWD, name, c->n[2]);
	else if (is(c, 0, "access")) result(access(name, c->n[2]));
	else if (is(c, 0, "readlink")) result_data(readlink(name, data, 100));
	else if (is(c, 0, "list")) say_list(name);
	else if (is(c, 0, "truncate")) result(truncate(name, c->n[2]));
	else if (is(c, 0, "chmod")) result(chmod(name, c->n[2]));
	else if (is(c, 0, "rename")) result(renameat2(AT_FDCWD, name, AT_FDCWD, c->word[2], c->n[3]));
	else if (is(c, 0, "link")) result(link(name, c->word[2]));
	else if (is(c, 0, "unlink")) result(unlink(name));
	else if (is(c, 0, "rmdir")) result(rmdir(name));
	else if (is(c, 0, "utimens")) result(utimensat(AT_FDCWD, name, (struct timespec[]){file_time(c->n[2]), file_time(c->n[3])}, 0));
	else if (is(c, 0, "mkdir")) { if (result(mkdir(name, 0755))) say_new(AT_FDCWD, name); }
	else if (is(c, 0, "symlink")) { if (result(symlink(name, c->word[2]))) say_new(AT_FDCWD, c->word[2]); }
	else if (is(c, 0, "send")) result(write(channel[c->n[1]][1], pattern(seed, c->n[2]), c->n[2]));
	else if (is(c, 0, "receive")) result_data(read(channel[c->n[1]][0], data, c->n[2]));
	else if (is(c, 0, "fill")) result(fill_disk(c->n[1]));
	else if (is(c, 0, "unfill")) result(unlink("../race/filler"));
	else if (is(c, 0, "compute")) compute(c->n[1]);
	else return 0;
	return 1;
}

static int descriptor_call(const struct line *c, uint32_t seed) {
	int *fd = &file[c->n[1] % SLOTS];
	long size = c->n[2];
	struct iovec halves[] = {{data, size / 2}, {data + size / 2, size - size / 2}};
	struct stat s;
	if (is(c, 0, "open")) {
		release(fd);
		int creates = c->n[3] & O_CREAT && access(c->word[2], F_OK);
		if (result(*fd = open(c->word[2], c->n[3], 0644)) && creates) say_new(*fd, "");
	} else if (is(c, 0, "close")) result(close(*fd)), *fd = -1;
	else if (is(c, 0, "dup")) release(fd), result(*fd = dup(file[c->n[2]]));
	else if (is(c, 0, "read")) result_data(read(*fd, data, size));
	else if (is(c, 0, "readv")) result_data(readv(*fd, halves, 2));
	else if (is(c, 0, "pread")) result_data(pread(*fd, data, size, c->n[3]));
	else if (is(c, 0, "write")) result_write(write(*fd, pattern(seed, size), size), size);
	else if (is(c, 0, "writev")) pattern(seed, size), result_write(writev(*fd, halves, 2), size);
	else if (is(c, 0, "pwrite")) result_write(pwrite(*fd, pattern(seed, size), size, c->n[3]), size);
	else if (is(c, 0, "lseek")) result(lseek(*fd, c->n[2], c->n[3]));
	else if (is(c, 0, "ftruncate")) result(ftruncate(*fd, size));
	else if (is(c, 0, "fsync")) result(fsync(*fd));
	else if (is(c, 0, "fstat")) say_stat(fstat(*fd, &s), &s);
	else if (is(c, 0, "fstatx")) say_statx(*fd, "", AT_EMPTY_PATH);
	else if (is(c, 0, "getfl")) result(fcntl(*fd, F_GETFL));
	else if (is(c, 0, "setfl")) result(fcntl(*fd, F_SETFL, c->n[2]));
	else if (is(c, 0, "futimens")) result(futimens(*fd, (struct timespec[]){file_time(c->n[2]), file_time(c->n[3])}));
	else if (is(c, 0, "lock")) result(take_lock(*fd, c->word[2], c->n[3], c->n[4], c->n[5], 0));
	else if (is(c, 0, "getlock")) {
		struct flock f = {.l_type = c->n[3], .l_start = c->n[4], .l_len = c->n[5]};
		if (result(fcntl(*fd, is(c, 2, "ofd") ? F_OFD_GETLK : F_GETLK, &f))) say(" lock=%d,%ld,%ld pid=%d", f.l_type, f.l_start, f.l_len, f.l_pid);
	} else return 0;
	return 1;
}

// touch reads or writes 16 bytes of a mapping.
static void touch(volatile char *at, int store, uint32_t seed) {
	pattern(seed, 16);
	if (sigsetjmp(fault, 0)) {
		say("result=SIGBUS");
		return;
	}
	for (int i = 0; i < 16; i++) {
		if (store) at[i] = data[i];
		else data[i] = at[i];
	}
	result_data(16);
}

static int mapping_call(const struct line *c, uint32_t seed) {
	typeof(*mapping) *m = &mapping[c->n[1] % SLOTS];
	int store = is(c, 0, "store");
	struct stat s;
	if (is(c, 0, "mmap") || is(c, 0, "munmap")) {
		if (m->at && munmap((void *)m->at, MAP_SIZE)) say("munmap=%s ", strerrorname_np(errno));
		memset(m, 0, sizeof *m);
		if (is(c, 0, "munmap")) return 1;
		void *at = mmap(NULL, MAP_SIZE, c->n[3], c->n[4], file[c->n[2]], 0);
		if (!result(at == MAP_FAILED ? -1 : 0)) return 1;
		m->at = at, m->writable = c->n[3] & PROT_WRITE;
		if (m->writable && c->n[4] == MAP_SHARED && !fstat(file[c->n[2]], &s)) m->shared_inode = s.st_ino, m->size = s.st_size;
	} else if (is(c, 0, "msync")) {
		if (m->at) result(msync((void *)m->at, MAP_SIZE, MS_SYNC));
	} else if (store || is(c, 0, "load")) {
		if (!m->at || (store && !m->writable)) return 1;
		// No correct program stores between the end of a file and the end of its page. POSIX says that
		// later mappings show zeros there, and mmap(2) that they may show the store.
		if (store && m->shared_inode && c->n[2] + 16 > m->size && c->n[2] < (m->size + 4095) / 4096 * 4096) return 1;
		touch(m->at + c->n[2], store, seed);
		if (store && m->shared_inode) say(" stored=%lu", m->shared_inode);
	} else return 0;
	return 1;
}

static int among(const struct line *c, const char *names) {
	char word[40];
	snprintf(word, sizeof word, " %s ", c->word[0]);
	return strstr(names, word) != NULL;
}

// changes_times reports whether a call may set an mtime or a ctime.
int changes_times(const struct line *c) {
	if (is(c, 0, "open")) return (c->n[3] & (O_ACCMODE | O_CREAT | O_TRUNC)) != 0;
	return among(c, " write writev pwrite truncate ftruncate chmod rename link unlink rmdir mkdir symlink utimens futimens store ");
}

// With relatime, a read sets the atime again if that equals the mtime. So if atimes are compared,
// no call that may set one is made in the tick of a change. Following a symbolic link sets one too.
static void separate_times(const struct line *c, int *changed) {
	if (exact_atime && *changed && !among(c, " write writev pwrite lseek fstat fstatx close lock getlock send receive ")) {
		rmdir(""); // fails, but only after home has made the writes that were answered early
		next_tick();
		*changed = 0;
	}
	*changed |= changes_times(c);
}

static void report(void) {
	uint32_t size = said_size;
	memmove(said + sizeof size, said, size);
	memcpy(said, &size, sizeof size);
	write_all(done_pipe[me][1], said, sizeof size + size);
	said_size = 0;
}

// play makes the calls of the turn in line at: "turn p0 repeat=3".
static void play(int at) {
	int changed = 0;
	for (int round = 0; round < script[at].n[2]; round++) {
		for (int i = at + 1; script[i].is_call; i++) {
			const struct line *c = &script[i];
			uint32_t seed = i * 1000 + round;
			separate_times(c, &changed);
			say("%d.%d\tp%d\t%s\t", i + 1, round + 1, me, c->text);
			if (!name_call(c, seed) && !descriptor_call(c, seed) && !mapping_call(c, seed) && !private_call(c)) die(c->text);
			say("\n");
		}
	}
}

void act(int actor) {
	struct sigaction on = {.sa_handler = on_fault, .sa_flags = SA_NODEFER};
	sigaction(SIGBUS, &on, NULL);
	for (me = actor, said_size = 0;; report()) {
		int at;
		read_all(turn_pipe[me][0], &at, sizeof at);
		const struct line *l = &script[at];
		if (at == lines || is(l, 0, "exit")) _exit(0);
		if (is(l, 0, "turn")) play(at);
		else if (is(l, 0, "race")) run_race(l, me);
		else if (is(l, 0, "fork")) {
			pid_t child = fork();
			if (child == 0) me = l->n[2];
			else say("%d", child);
		}
	}
}
