/* Exchanges numbered messages with a child, over a pipe, a Unix socket or TCP. A second child stays at
 * home and writes some of the messages. The program serves one request for each line of its input, and
 * says what is wrong. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MOST = 40000 };

/* The bytes of a message follow from its number. */
struct message {
	long number, size, signals;
	unsigned char bytes[MOST];
};
enum { HEAD = 3 * sizeof(long) };

static struct message m;
static volatile sig_atomic_t signals;
static int there[2], back[2], orders[2], acks[2], sockets;
static int echo, third;
static long number, sent;

#define check(ok) ((ok) ? 1 : (printf("bad: line %d: %s (errno %d)\n", __LINE__, #ok, errno), 0))

static void count(int sig) { signals += sig == SIGUSR1; }

/* take reads a message. It returns 0 at the end of the input. */
static int take(int fd, int pieces)
{
	long at = 0, got;
	while (at < HEAD || at < HEAD + m.size) {
		/* Asking for too much is harmless only while the sender waits for the answer. */
		long want = !pieces ? (long)sizeof m - at : at < HEAD ? HEAD - at : HEAD + m.size - at;
		got = sockets && rand() % 2 ? recv(fd, (char *)&m + at, want, 0) : read(fd, (char *)&m + at, want);
		if (got <= 0)
			return check(got == 0 && at == 0), 0;
		at += got;
	}
	check(at == HEAD + m.size);
	for (long i = 0; i < m.size; i++)
		if (!check(m.bytes[i] == (unsigned char)(m.number + i)))
			break;
	return 1;
}

static void give(int fd)
{
	for (long i = 0; i < m.size; i++)
		m.bytes[i] = m.number + i;
	for (long at = 0, n; at < HEAD + m.size; at += n) {
		n = sockets && rand() % 2 ? send(fd, (char *)&m + at, HEAD + m.size - at, MSG_NOSIGNAL) : write(fd, (char *)&m + at, HEAD + m.size - at);
		if (!check(n > 0))
			exit(1);
	}
}

/* serve returns each message. A signal that was sent before a message must have arrived. */
static void serve(void)
{
	close(there[1]);
	while (take(there[0], 0)) {
		check(m.number == ++number && m.signals <= signals);
		give(back[1]);
	}
	exit(0);
}

/* assist writes a message without bytes into the channel whenever it is told to. */
static void assist(void)
{
	close(there[0]);
	close(orders[1]);
	while (read(orders[0], &m, HEAD) == HEAD)
		check(write(there[1], &m, HEAD / 2) == HEAD / 2 && write(acks[1], "a", 1) == 1);
	exit(0);
}

static void connectTo(const char *kind)
{
	struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
	socklen_t size = sizeof a;
	int one = 1, door;
	if (!(sockets = strcmp(kind, "pipe") != 0)) {
		check(pipe(there) == 0 && pipe(back) == 0);
		return;
	}
	if (!strcmp(kind, "unix")) {
		check(socketpair(AF_UNIX, SOCK_STREAM, 0, there) == 0);
	} else {
		door = socket(AF_INET, SOCK_STREAM, 0);
		there[1] = socket(AF_INET, SOCK_STREAM, 0);
		check(!bind(door, (void *)&a, size) && !listen(door, 1) && !getsockname(door, (void *)&a, &size) && !connect(there[1], (void *)&a, size));
		there[0] = accept(door, 0, 0);
		close(door);
		for (int i = 0; i < 2; i++)
			setsockopt(there[i], IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	}
	back[0] = there[1];
	back[1] = there[0];
}

static void begin(const char *kind)
{
	connectTo(kind);
	check(pipe(orders) == 0 && pipe(acks) == 0);
	if ((third = fork()) == 0)
		assist();
	if ((echo = fork()) == 0)
		serve();
	close(there[0]);
	if (!sockets)
		close(back[1]);
	printf("%d\n", echo);
}

/* rally exchanges n messages. With odds, some have a signal before them, or a second writer. */
static void rally(long n, int odds)
{
	char ack;
	while (n-- > 0) {
		int odd = odds ? rand() % 100 : -1;
		if (odd == 0) {
			check(kill(echo, SIGUSR1) == 0);
			sent++;
		}
		m.number = ++number, m.signals = sent, m.size = rand() % (rand() % 10 ? 100 : MOST);
		if (odd == 1) { /* the first half of the head comes from home, and must not be overtaken */
			m.size = 0;
			check(write(orders[1], &m, HEAD) == HEAD && read(acks[0], &ack, 1) == 1);
			check(write(there[1], (char *)&m + HEAD / 2, HEAD / 2) == HEAD / 2);
		} else {
			give(there[1]);
		}
		check(take(back[0], odd == 2) && m.number == number);
	}
}

/* interrupt waits for a message that does not come, until a signal arrives. */
static void interrupt(void)
{
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = count}, 0);
	rally(50, 0);
	ualarm(3000, 3000);
	check(read(back[0], &m, sizeof m) < 0 && errno == EINTR);
	signal(SIGALRM, SIG_IGN);
	ualarm(0, 0);
}

/* finish kills the child. A pipe or a Unix socket then takes no more data. */
static void finish(const char *kind)
{
	signal(SIGPIPE, SIG_IGN);
	rally(50, 0);
	check(kill(echo, SIGKILL) == 0 && waitpid(echo, 0, 0) == echo);
	check(!strcmp(kind, "tcp") || (write(there[1], "x", 1) < 0 && errno == EPIPE));
}

int main(void)
{
	char s[100], op[20], kind[20];
	setvbuf(stdout, 0, _IOLBF, 0);
	sigaction(SIGUSR1, &(struct sigaction){.sa_handler = count, .sa_flags = SA_RESTART}, 0);
	printf("pid %d\n", getpid());
	while (fgets(s, sizeof s, stdin) && sscanf(s, "%19s %19s", op, kind) == 2) {
		if (!strcmp(op, "begin"))
			begin(kind);
		else if (!strcmp(op, "plain") || !strcmp(op, "mixed"))
			rally(atol(kind), *op == 'm');
		else if (!strcmp(op, "interrupt"))
			interrupt();
		else if (!strcmp(op, "finish"))
			finish(kind);
		else
			printf("bad: unknown request\n");
		printf("done\n");
	}
	if (echo)
		kill(echo, SIGKILL);
	return 0;
}
