// In a script that begins with "outside", the player is the parent of one job, and watches it from home.
//
// The job repeats the calls below the first line. Each call but rest has an output of its own, whose
// content depends only on the round. So each output shows how many calls the job has finished.
#include "player.h"

#include <sys/ioctl.h>
#include <termios.h>

// The words of the lines:
//   outside disk=NAME rounds=N pages=N
//     save trunc|cut-first|cut-last|kept|new|rename size=N writes=N
//     submit trunc|cut-first|cut-last|kept|rename size=N writes=N
//     append kept|reopened size=N writes=N
//     pipe blocking|nonblocking size=N writes=N reads=N capacity=N
//     terminal blocking|nonblocking size=N writes=N reads=N
//     rest naps=N
// submit saves its file only in the first round, and then makes no call at home for SILENCE.
// After that the watcher edits the file.
enum { JOB_ROUNDS = 2, JOB_PAGES };
enum { WAY = 1, SIZE, WRITES, READS, CAPACITY };
enum { NAPS = 1 };

enum { SECOND = 1000000000, SILENCE = SECOND / 2 * 3 }; // nanoseconds
enum { MOST_CALLS = 16, MOST_SAVED = 1 << 20 };

// The job shows its progress in the position of the descriptor PROGRESS. That needs no copy, and home
// changes it only after it has received all earlier writes. The low NAP_BITS count the naps of the current
// rest, and are 0 outside a rest. The other bits count the finished calls.
enum { PROGRESS = 100, NAP_BITS = 20 };
enum { STATUS_ROUNDS = 64 }; // after SIGHUP, the exit status is the number of rounds modulo this

struct output {
	const struct line *call;
	char name[16];      // of its file
	int writer, reader; // descriptors of the job and of the watcher
	// What the watcher has seen:
	long bytes;    // of a log, pipe or terminal
	long version;  // the last whole one of a saved file; round n saves version n+1
	int torn;      // the saved file was not whole at the last look
	long capacity; // of a pipe or terminal
	long missed;   // when the last look began that did not find the whole submitted file
	int edited;    // the watcher has replaced the content of the submitted file
	int spoiled;   // it has had wrong bytes
};

// outside_job.c
extern struct output outputs[MOST_CALLS];
extern int calls;
int has_reader(const struct output *o);
long round_size(const struct output *o);
char stream_byte(long offset);
long saved_content(const struct output *o, long version, char *to);
void saved_name(const struct output *o, long version, char name[static 64]);
pid_t start_job(int *gate);

// outside_laws.c
void breaks(const struct output *o, const char *law, const char *format, ...) __attribute__((format(printf, 3, 4)));
long progress(void);
void look_at_job(int reading, int quickly);
void look_at_end(void);
void check_moment(long least, int status);
void check_silence(void);
