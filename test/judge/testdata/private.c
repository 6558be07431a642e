// Calls on things that only one actor has, which a takeover must undo. A child shares those of its parent.
#include "player.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>

static int events = -1, counter, feed[2], scratch[2], alias;
static volatile sig_atomic_t handled;

static void first(int signal) { handled = signal; }
static void second(int signal) { handled = -signal; }

static void create(void) {
	static char text[4000];
	for (size_t i = 0; i < sizeof text; i++) text[i] = i % 251;
	events = must(epoll_create1(0), "create an epoll instance");
	counter = must(eventfd(0, EFD_NONBLOCK), "create an eventfd");
	must(epoll_ctl(events, EPOLL_CTL_ADD, counter, &(struct epoll_event){.events = EPOLLIN}), "watch the eventfd");
	must(pipe(feed), "create a pipe");
	write_all(feed[1], text, sizeof text);
	close(feed[1]);
	for (int i = 0; i < 2; i++) {
		scratch[i] = must(open("/tmp", O_TMPFILE | O_RDWR, 0600), "create a file without a name");
		must(pwrite(scratch[i], text + i, sizeof text - 1, 0), "fill that file");
	}
	alias = dup(scratch[0]);
	signal(SIGUSR1, first);
}

// local_call changes memory or state by calls that no agent sees, and then forces a small copy. It returns a
// checksum of all that they can change, or 0 for another call.
static uint64_t local_call(const struct line *c) {
	enum { PAGE = 4096, PAGES = 4, BOTH = PROT_READ | PROT_WRITE, OWN = MAP_PRIVATE | MAP_ANONYMOUS };
	static unsigned char *area, stack[1 << 17];
	static unsigned steps;
	if (!area) area = mmap(NULL, PAGES * PAGE, BOTH, OWN, -1, 0);
	unsigned char *page = area + c->n[2] % PAGES * PAGE;
	steps++;
	if (is(c, 1, "scribble") || is(c, 1, "seal")) {
		mprotect(page, PAGE, BOTH);
		page[steps * 997 % PAGE] += steps;
		if (is(c, 1, "seal")) mprotect(page, PAGE, PROT_READ);
	} else if (is(c, 1, "discard")) madvise(page, PAGE, MADV_DONTNEED);
	else if (is(c, 1, "remap")) mmap(page, PAGE, BOTH, OWN | MAP_FIXED, -1, 0);
	else if (is(c, 1, "stack")) sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof stack - steps % PAGE}, NULL);
	else return 0;
	flock(scratch[0], LOCK_SH);
	stack_t now;
	sigaltstack(NULL, &now);
	uint64_t sum = now.ss_size;
	for (int i = 0; i < PAGES * PAGE; i++) sum = sum * 31 + area[i];
	return sum << 1 | 1;
}

// private_call makes a call such as "own wake 3".
int private_call(const struct line *c) {
	if (!is(c, 0, "own")) return 0;
	if (events < 0) create();
	uint64_t n = c->n[2], got = 0;
	struct epoll_event e = {.events = (uint32_t[]){EPOLLIN, EPOLLIN | EPOLLET, EPOLLIN | EPOLLONESHOT}[n % 3]};
	long ret;
	if (is(c, 1, "wake")) ret = write(counter, &n, sizeof n);
	else if (is(c, 1, "drain")) ret = read(counter, &got, sizeof got);
	else if (is(c, 1, "wait")) ret = epoll_wait(events, &e, 1, n);
	else if (is(c, 1, "trigger")) ret = epoll_ctl(events, EPOLL_CTL_MOD, counter, &e);
	else if (is(c, 1, "feed")) ret = read(feed[0], &got, n % sizeof got);
	else if (is(c, 1, "unread")) ret = ioctl(feed[0], FIONREAD, &got);
	else if (is(c, 1, "redirect")) ret = dup2(scratch[n % 2], alias);
	else if (is(c, 1, "read")) ret = read(alias, &got, n % sizeof got);
	else if (is(c, 1, "cut")) ret = ftruncate(alias, 3999 - n);
	else if (is(c, 1, "handler")) ret = signal(SIGUSR1, n % 2 ? first : second) == first;
	else if (is(c, 1, "raise")) ret = kill(getpid(), SIGUSR1), got = handled;
	else if ((got = local_call(c))) ret = 0;
	else return 0;
	say("result=%ld data=%lx", ret < 0 ? -errno : ret, got);
	return 1;
}
