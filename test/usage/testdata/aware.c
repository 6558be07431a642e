/* Uses each function of mosix.h. aware.py prints the same. */
#include <assert.h>
#include <pthread.h>
#include "mosix.h"

static void *watch(void *place) {
	assert(mosix_moved("n2", (struct mosix_place *)place) == 0);
	return NULL;
}

int main(void) {
	struct mosix_place p;
	pthread_t watcher;
	if (mosix_where(&p) < 0) return puts(errno == ENOENT ? "no agent" : strerror(errno)) < 0;
	assert(mosix_move("n2") == 0 && mosix_move("n2") == 0 && mosix_where(&p) == 0);
	printf("on %s from %s\n", p.node, p.home);
	assert(mosix_move("mo\"on") < 0 && errno == ENXIO);
	assert(mosix_move("n4") < 0 && errno == EPERM);
	assert(pthread_create(&watcher, NULL, watch, &p) == 0 && mosix_move("n3") == 0 && pthread_join(watcher, NULL) == 0);
	printf("moved to %s\n", p.node);
	assert(mosix_stay() == 0 && mosix_go() == 0);
	return 0;
}
