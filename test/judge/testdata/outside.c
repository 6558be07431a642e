// The watcher. One thread looks at the job until it ends, and the other takes the steps of the script:
//   sleep MS           await ROUNDS       signal SIGUSR1|SIGUSR2
//   stall [ctrl-s]     resume             kill SIGKILL|SIGTERM|SIGINT
//   move NODE [&]      takeover [&]
// The job begins on n2. If no step kills it, it gets SIGHUP after the last one.
#include "outside.h"

// Limits count looks, so they grow with the load of the machine. PAUSE is in microseconds.
enum { PAUSE = 5000, SHORT_WAIT = 400, LONG_WAIT = 4000 };

static atomic_int stalled, draining, ended;
static atomic_long looks;
static atomic_long last_look; // the job must have ended by this one; 0: no limit
static int status, hung;      // belong to the thread of look

static void type_key(char key) {
	for (int i = 0; i < calls; i++)
		if (is(outputs[i].call, 0, "terminal")) write_all(outputs[i].reader, &key, 1);
}

static void stall(int with_key) {
	stalled = 1;
	if (with_key) type_key(CSTOP);
}

static void resume(void) {
	type_key(CSTART);
	stalled = 0;
}

static void send_signal(int number) {
	if (!ended) kill(pid[0], number);
}

static void *look(void *sigchld) {
	for (; !must(waitpid(pid[0], &status, WNOHANG), "wait for the job"); looks++) {
		if (last_look && looks > last_look && !hung) {
			hung = draining = 1;
			type_key(CSTART);
			send_signal(SIGKILL);
		}
		look_at_job(!stalled, draining);
		sigtimedwait(sigchld, NULL, &(struct timespec){0, PAUSE * 1000});
	}
	ended = 1;
	look_at_end();
	return NULL;
}

// pause_until lets one look pass, and reports whether a wait with this limit may continue.
static int pause_until(long limit) {
	usleep(PAUSE);
	return !ended && looks < limit;
}

// await_rounds gives up soon, because the job may be waiting for its reader.
static void await_rounds(long rounds) {
	for (long limit = looks + SHORT_WAIT; progress() >> NAP_BITS < rounds * calls && pause_until(limit);) {}
}

// take_over asks the test to kill the guest. The test answers with the file "killed" or "spared".
static void take_over(int in_background) {
	if (!moves_allowed) return;
	finish_move(0);
	if (!stayed_away(0)) return;
	printf("#kill-guest %d\n", pid[0]);
	fflush(stdout);
	for (; unlink("killed"); usleep(1000))
		if (!unlink("spared")) return;
	for (long limit = looks + SHORT_WAIT; !in_background && stayed_away(0) && pause_until(limit);) usleep(4 * PAUSE);
}

// take_steps returns the signal that must end the job.
static int take_steps(void) {
	for (const struct line *l = &script[1 + calls]; l < script + lines; l++) {
		if (is(l, 0, "kill")) return l->n[1];
		if (is(l, 0, "sleep")) usleep(l->n[1] * 1000);
		else if (is(l, 0, "await")) await_rounds(l->n[1]);
		else if (is(l, 0, "signal")) send_signal(l->n[1]);
		else if (is(l, 0, "stall")) stall(is(l, 1, "ctrl-s"));
		else if (is(l, 0, "resume")) resume();
		else if (is(l, 0, "move")) move(0, l->word[1], is(l, 2, "&"));
		else if (is(l, 0, "takeover")) take_over(is(l, 1, "&"));
		else die(l->text);
	}
	resume();
	draining = 1;
	return SIGHUP;
}

static void check_end(int number, long least) {
	int exited = WIFEXITED(status) && WEXITSTATUS(status) < STATUS_ROUNDS;
	if (hung) breaks(NULL, stalled ? "a signal does not end a job whose reader has stalled" : "a signal does not end the job", "signal %d", number);
	else if (number == SIGHUP ? !exited : status != number) breaks(NULL, "the job ends with a wrong status", "%#x after signal %d", status, number);
	else {
		check_moment(least, status);
		check_silence();
	}
}

int watch_from_outside(void) {
	int gate;
	pid[0] = known_as[0] = start_job(&gate);
	printf("#pid %d p0\n", pid[0]);
	sigset_t sigchld;
	sigemptyset(&sigchld);
	sigaddset(&sigchld, SIGCHLD);
	sigprocmask(SIG_BLOCK, &sigchld, NULL);
	move(0, "n2", 0);
	pthread_t looker;
	errno = pthread_create(&looker, NULL, look, &sigchld);
	if (errno) die("start the looks");
	write_all(gate, "", 1);

	int number = take_steps();
	int away = stayed_away(0);
	long finished = progress() >> NAP_BITS;
	send_signal(number);
	last_look = looks + LONG_WAIT;
	pthread_join(looker, NULL);
	check_end(number, finished);
	finish_move(0);
	printf("#raced %ld\n#away %d\nend\tp0\tsignal\tresult=%d\n", finished / calls, away, number);
	return 0;
}
