// The player runs one script of the differential test. Its first process, the director, never
// moves. It gives turns to the actors through pipes, moves them, and prints the trace.
//
// A line of the trace has four columns with tabs between them: the place in the script, the
// process, the call, and its results as key=value. Lines that begin with # are not compared.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { ACTORS = 4, WORDS = 10, SLOTS = 4, MOST_DATA = 1 << 17 };
enum { PIPE, STREAM, DGRAM, CHANNELS };

// A line of the script. Each word has a number too: see value in script.c.
struct line {
	char *text, *word[WORDS];
	long n[WORDS];
	int is_call; // it is indented, and belongs to the turn above it
};

// script.c
extern struct line script[];
extern int lines;
void read_script(void);
int is(const struct line *l, int word, const char *text);

// util.c
extern char said[];
extern size_t said_size;
_Noreturn void die(const char *what);
void say(const char *format, ...) __attribute__((format(printf, 1, 2)));
int64_t now(clockid_t clock);
void compute(long microseconds);
int64_t next_tick(void);
uint32_t hash(uint32_t h, const void *data, size_t size);
void write_all(int fd, const void *data, size_t size);
void read_all(int fd, void *data, size_t size);

// calls.c
extern int turn_pipe[ACTORS][2], done_pipe[ACTORS][2], channel[CHANNELS][2];
extern int exact_atime;
_Noreturn void act(int actor);
int changes_times(const struct line *call);
void say_statx(int fd, const char *name, int flags);
int fill_disk(long room);
int take_lock(int fd, const char *kind, int type, long start, long size, int wait);

// private.c
int private_call(const struct line *call);

// sandbox.c
void confine(int actor);
pid_t outer_pid(int pidfd);

// races.c
long must(long ret, const char *what);
void prepare_race(const struct line *race);
void run_race(const struct line *race, int actor);
int race_descriptor(const struct line *race);
void collect_race(const struct line *race);
void check_race(const struct line *race, const int *took_part, const int *status);

// rotation.c
void start_rotation(const struct line *race);
void append_lines(const struct line *race, int actor);
const char *end_rotation(const struct line *race, const int *took_part);

// outside.c
int watch_from_outside(void);

// places.c
extern int moves_allowed;
extern pid_t pid[ACTORS], known_as[ACTORS]; // as an actor sees its PID, and as the agent does
void inherit_place(int child, int parent);
void move(int actor, const char *node, int in_background);
void send_away_again(int actor);
int stayed_away(int actor);
void finish_move(int actor);
void start_shuffle(const int *actors, int only_away);
void stop_shuffle(void);
