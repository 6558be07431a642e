/*
 * migrate JSON: asks this node's agent for a move, and prints its whole HTTP answer. The runner needs
 * thousands of moves, and each start of mosixctl takes about 15 ms of CPU time.
 */
#include <err.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

int main(int argc, char **argv)
{
	struct sockaddr_un agent = {AF_UNIX, "/run/mosix/control.sock"};
	int fd = socket(AF_UNIX, SOCK_STREAM, 0);
	char b[4096];
	ssize_t n;
	if (argc != 2)
		errx(2, "want one argument");
	if (connect(fd, (struct sockaddr *)&agent, sizeof agent) < 0 ||
	    dprintf(fd, "POST /v1/migrate HTTP/1.0\r\nContent-Length: %zu\r\n\r\n%s", strlen(argv[1]), argv[1]) < 0)
		err(1, "ask the agent");
	while ((n = read(fd, b, sizeof b)) > 0)
		fwrite(b, 1, n, stdout);
	if (n < 0)
		err(1, "read the answer");
	return 0;
}
