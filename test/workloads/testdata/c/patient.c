/* Waits for requests with a timeout, and speaks like names.c. It waits for the first in epoll_wait, and for
 * the second in read on a socket, to which a child copies it. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

int main(void)
{
	char line[100] = "";
	int fd = epoll_create1(0), pair[2];
	struct epoll_event e = {0};
	socketpair(AF_UNIX, SOCK_STREAM, 0, pair);
	setsockopt(pair[0], SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){3600, 0}, sizeof(struct timeval));
	if (fork() == 0) {
		for (long n; (n = read(0, line, sizeof line)) > 0 && write(pair[1], line, n) == n;)
			;
		return 0;
	}
	close(pair[1]);
	epoll_ctl(fd, EPOLL_CTL_ADD, pair[0], &(struct epoll_event){EPOLLIN, {.u32 = 77}});
	dprintf(1, "pid %d\n", getpid());
	int n = epoll_wait(fd, &e, 1, 3600000);
	if (n != 1 || e.data.u32 != 77)
		dprintf(1, "bad: epoll_wait returns %d, errno %d, data %u\n", n, errno, e.data.u32);
	for (int i = 0; i < 2; i++) {
		memset(line, 0, sizeof line);
		if ((n = read(pair[0], line, sizeof line - 1)) != 5 || strcmp(line, "wake\n") != 0)
			dprintf(1, "bad: read returns %d, errno %d, data \"%s\"\n", n, errno, line);
		dprintf(1, "done\n");
	}
	return 0;
}
