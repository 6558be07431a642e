// rewriter ROLE MIB: one thread keeps rewriting MIB of memory, and the others talk to the outside.
// It writes the file "pid", and plays its role when the file "go" exists. Each message begins with its time.
#define _GNU_SOURCE
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define MUST(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s is false (%m)\n", __LINE__, #x), _exit(1)))

enum { BLOCK = 64 << 10, BLOCKS = 8 };
static volatile uint64_t *memory;
static size_t words;

static void pass(uint64_t x) {
	for (size_t i = 0; i < words; i++) memory[i] = x = x * 6364136223846793005 + 1;
}

static void *rewrite(void *unused) {
	for (uint64_t x = 1;; x++) pass(x);
	return unused;
}

static long long now(void) {
	struct timespec t;
	clock_gettime(CLOCK_REALTIME, &t);
	return t.tv_sec * 1000000000ll + t.tv_nsec;
}

static void say(int fd, const char *text, int n) { MUST(dprintf(fd, "%lld %s %d\n", now(), text, n) > 0); }

static void await(const char *file) {
	while (access(file, F_OK)) usleep(20000);
}

// client sends requests, and gives each answer one second.
static void client(void) {
	for (int i = 0; i < 3; i++) {
		char answer;
		usleep(500000);
		say(1, "request", i);
		MUST(poll(&(struct pollfd){0, POLLIN, 0}, 1, 1000) == 1 && read(0, &answer, 1) == 1);
	}
}

static void *send_blocks(void *unused) {
	static char block[BLOCK];
	for (int i = 0; i < BLOCKS; i++) MUST(write(1, memset(block, i, BLOCK), BLOCK) == BLOCK);
	return unused;
}

// duplex writes to cat in one thread. The other begins to read from cat when both pipes are full.
static void duplex(void) {
	static char block[BLOCK];
	pthread_t sender;
	MUST(!pthread_create(&sender, NULL, send_blocks, NULL));
	await("full");
	for (long got = 0; got < BLOCK * BLOCKS;) {
		ssize_t n = read(0, block, BLOCK);
		MUST(n > 0);
		for (ssize_t i = 0; i < n; i++) MUST(block[i] == got++ / BLOCK);
	}
	MUST(!pthread_join(sender, NULL));
}

// progress overwrites its file, and continues only when the other process has seen that.
static void progress(void) {
	int fd = open("progress", O_WRONLY | O_CREAT, 0644);
	for (int i = 0; i < 3; i++) {
		char text[64];
		usleep(500000);
		MUST(pwrite(fd, text, sprintf(text, "%lld done %d\n", now(), i), 0) > 0);
		sprintf(text, "seen%d", i);
		await(text);
	}
}

// save fills the file from its end, so that no write appends. It neither syncs nor closes the file.
static void save(void) {
	static char block[BLOCK];
	int fd = open("result", O_WRONLY | O_CREAT, 0644);
	usleep(500000);
	for (int i = BLOCKS - 1; i >= 0; i--) MUST(pwrite(fd, memset(block, 'a' + i, BLOCK), BLOCK, i * BLOCK) == BLOCK);
	say(1, "saved", 0);
	for (;;) usleep(20000);
}

int main(int argc, char **argv) {
	pthread_t t;
	MUST(argc == 3 && (memory = malloc(8 * (words = atol(argv[2]) << 17))));
	const char *role = argv[1];
	if (strcmp(role, "log")) pass(0), MUST(!pthread_create(&t, NULL, rewrite, NULL));
	FILE *pid = fopen("pid", "w");
	MUST(pid && fprintf(pid, "%d\n", getpid()) > 0 && !fclose(pid));
	await("go");
	if (!strcmp(role, "log")) // with pauses, so that twenty of them fit on a small machine
		for (int i = 0;; i++) pass(i), say(1, "pass", i), sleep(3);
	if (!strcmp(role, "client")) client();
	if (!strcmp(role, "duplex")) duplex();
	if (!strcmp(role, "progress")) progress();
	if (!strcmp(role, "save")) save();
	if (!strcmp(role, "lines"))
		for (int i = 0;; i++) say(1, "line", i), usleep(100000);
	if (!strcmp(role, "flood")) // far more than a pipe and the first page of less can take
		for (int i = 0; i < 20000; i++) say(1, "line", i);
	return 0;
}
