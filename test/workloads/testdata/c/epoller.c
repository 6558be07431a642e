/* Waits for each request in epoll_wait, with a timeout. It speaks like names.c. */
#include <errno.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <unistd.h>

int main(void)
{
	char line[100];
	int fd = epoll_create1(0);
	epoll_ctl(fd, EPOLL_CTL_ADD, 0, &(struct epoll_event){EPOLLIN, {.u32 = 77}});
	dprintf(1, "pid %d\n", getpid());
	for (;;) {
		struct epoll_event e = {0};
		int n = epoll_wait(fd, &e, 1, 3600000);
		if (n != 1 || e.data.u32 != 77)
			dprintf(1, "bad: epoll_wait returns %d, errno %d, data %u\n", n, errno, e.data.u32);
		if (read(0, line, sizeof line) <= 0)
			return 0;
		dprintf(1, "done\n");
	}
}
