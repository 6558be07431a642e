/* waiter waits for System V objects, or seals a page. It answers requests as names.c does. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <unistd.h>

static _Alignas(4096) char page[4096];

static long call(const char *op, int id)
{
	struct sembuf down = {0, -1, 0};
	struct {
		long type;
		char text[8];
	} m = {1, ""};
	struct msqid_ds q;
	if (!strcmp(op, "semget"))
		return semget(IPC_PRIVATE, 1, 0600);
	if (!strcmp(op, "msgget")) { /* a queue without room */
		id = msgget(IPC_PRIVATE, 0600);
		if (msgctl(id, IPC_STAT, &q) || (q.msg_qbytes = 1, msgctl(id, IPC_SET, &q)))
			return -1;
		return id;
	}
	if (!strcmp(op, "semremove"))
		return semctl(id, 0, IPC_RMID);
	if (!strcmp(op, "msgremove"))
		return msgctl(id, IPC_RMID, NULL);
	if (!strcmp(op, "semop"))
		return semop(id, &down, 1);
	if (!strcmp(op, "semtimedop"))
		return semtimedop(id, &down, 1, &(struct timespec){600, 0});
	if (!strcmp(op, "msgsnd"))
		return msgsnd(id, &m, sizeof m.text, 0);
	if (!strcmp(op, "msgrcv"))
		return msgrcv(id, &m, sizeof m.text, 0, 0);
	if (!strcmp(op, "seal")) /* mseal, or a protection key before Linux 6.10 */
		return syscall(462, page, sizeof page, 0) && pkey_mprotect(page, sizeof page, PROT_READ, pkey_alloc(0, 0)) ? -1 : 0;
	errno = ENOSYS;
	return -1;
}

int main(void)
{
	char op[16];
	setvbuf(stdout, NULL, _IOLBF, 0);
	printf("pid %d\n", getpid());
	for (int id; scanf("%15s %d", op, &id) == 2; puts("done")) {
		long r = call(op, id);
		if (r < 0)
			puts(strerror(errno));
		else
			printf("%ld\n", r);
	}
	return 0;
}
