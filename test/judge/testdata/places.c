// The director moves the actors, and asks the agent where they are.
#include "player.h"

#include "mosix.h"

int moves_allowed;
pid_t pid[ACTORS], known_as[ACTORS];

static struct place {
	const char *wanted; // the node of the last move in the script; NULL: home
	int away;           // at the last look
	int moving;         // mover was started and not joined
	atomic_int moved;   // mover has its answer
	pthread_t mover;
} place[ACTORS];

static int ask_away(int actor) {
	struct mosix_internal_answer a;
	char target[64];
	snprintf(target, sizeof target, "GET /v1/where?pid=%d", known_as[actor]);
	return moves_allowed && !mosix_internal_ask(target, "", &a) && !strstr(a.text, "\"where\":\"n1\"");
}

static void say_failure(const char *answer) {
	const char *why = strstr(answer, "\"error\":");
	printf("#failed %.*s\n", why ? (int)strcspn(why, "\n}") : 0, why ? why : "");
}

static void ask_move(int actor, const char *node) {
	struct mosix_internal_answer a;
	char body[128];
	snprintf(body, sizeof body, "{\"pid\":%d,\"to\":\"%s\"}", known_as[actor], node);
	if (!mosix_internal_ask("POST /v1/migrate", body, &a)) printf("#moved\n");
	else if (strstr(a.text, "\"result\":\"failed\"")) say_failure(a.text);
	else printf("#refused\n");
}

static void *mover(void *arg) {
	struct place *p = arg;
	ask_move(p - place, p->wanted ? p->wanted : "home");
	p->moved = 1;
	return NULL;
}

void finish_move(int actor) {
	struct place *p = &place[actor];
	if (!p->moving) return;
	pthread_join(p->mover, NULL);
	p->moving = 0, p->away = ask_away(actor);
}

void move(int actor, const char *node, int in_background) {
	struct place *p = &place[actor];
	if (!moves_allowed) return;
	finish_move(actor);
	p->wanted = strcmp(node, "home") ? node : NULL, p->moving = 1, p->moved = 0;
	if ((errno = pthread_create(&p->mover, NULL, mover, p))) die("start a move");
	if (!in_background) finish_move(actor);
}

void inherit_place(int child, int parent) {
	place[child].wanted = place[parent].wanted;
	place[child].away = ask_away(child);
}

// send_away_again moves an actor that has come home by itself back to its node.
void send_away_again(int actor) {
	struct place *p = &place[actor];
	if (p->moved) finish_move(actor);
	if (!p->moving && p->wanted && !p->away) move(actor, p->wanted, 0);
}

static int was_away(int actor) { return place[actor].away && !place[actor].moving; }

// stayed_away reports whether an actor has been away since the last look. Only the director sends
// actors away, so two looks are enough.
int stayed_away(int actor) { return was_away(actor) && (place[actor].away = ask_away(actor)); }

static pthread_t shuffler;
static atomic_int shuffling;

static void *shuffle(void *arg) {
	const int *actors = arg;
	for (int i = 0; shuffling; i++) {
		if (actors[i % ACTORS]) ask_move(i % ACTORS, (const char *[]){"home", "n2", "n3"}[i % 3]);
		usleep(2000);
	}
	return NULL;
}

static void *keep_away(void *arg) {
	const int *actors = arg;
	for (int a = 0; shuffling; a = (a + 1) % ACTORS, usleep(10000))
		if (actors[a] && place[a].wanted && !ask_away(a)) ask_move(a, place[a].wanted);
	return NULL;
}

// start_shuffle moves the marked actors until stop_shuffle: from node to node, or only away from home.
void start_shuffle(const int *actors, int only_away) {
	if ((shuffling = moves_allowed) && (errno = pthread_create(&shuffler, NULL, only_away ? keep_away : shuffle, (void *)actors))) die("start the moves of a race");
}

void stop_shuffle(void) {
	if (atomic_exchange(&shuffling, 0)) pthread_join(shuffler, NULL);
}
