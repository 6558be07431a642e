/* anchor shares memory with two children. It reads requests, prints "bad: …" for each wrong result, and
 * then "done". */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define CHECK(x) ((x) ? 0 : printf("bad: line %d: %s (errno %d)\n", __LINE__, #x, errno))
enum { PAGE = 4096 };

static struct {
	atomic_long counter;
	volatile long rounds, guarded;
	volatile double real;
	sem_t start, end, never;
	pthread_mutex_t lock, robust;
	char text[16];
} *shared;
static long counted, locked;

/* add increments the counter by LOCK ADD and by a compare-and-swap loop, and another one under a mutex. */
static void *add(void *none)
{
	atomic_long *counter = &shared->counter;
	for (long n = shared->rounds; n > 0; n -= 2) {
		long old = atomic_fetch_add(counter, 1);
		while (!atomic_compare_exchange_weak(counter, &old, old + 1))
			;
	}
	pthread_mutex_lock(&shared->lock);
	shared->guarded++;
	shared->real = shared->real + 0.5;
	pthread_mutex_unlock(&shared->lock);
	return none;
}

static void take(sem_t *s)
{
	while (sem_wait(s) != 0)
		CHECK(errno == EINTR);
}

/* count lets the children and this process add, the process in one or two threads. */
static void count(long rounds, int threads)
{
	pthread_t t;
	shared->rounds = rounds;
	sem_post(&shared->start), sem_post(&shared->start);
	if (threads == 2)
		pthread_create(&t, NULL, add, NULL);
	add(NULL);
	if (threads == 2)
		pthread_join(t, NULL);
	take(&shared->end), take(&shared->end);
	counted += (2 + threads) * rounds, locked += 2 + threads;
	CHECK(shared->counter == counted);
	CHECK(shared->guarded == locked && shared->real == locked * 0.5);
	for (clock_t end = clock() + rounds / 5; clock() < end;) /* or it is sent home for touching too often */
		;
	sigset_t mask;
	CHECK(sigprocmask(SIG_BLOCK, NULL, &mask) == 0 && !sigismember(&mask, SIGALRM));
}

static void on_alarm(int sig) { shared->text[15] = sig; }

static void alarms(long us) { setitimer(ITIMER_REAL, &(struct itimerval){{0, us}, {0, us}}, NULL); }

static void waits(void)
{
	struct timespec end;
	clock_gettime(CLOCK_REALTIME, &end);
	end.tv_sec++, end.tv_nsec = 0;
	CHECK(sem_timedwait(&shared->never, &end) == -1 && errno == ETIMEDOUT);
	alarms(100000);
	end.tv_sec += 600;
	CHECK(sem_timedwait(&shared->never, &end) == -1 && errno == EINTR);
	CHECK(sem_wait(&shared->never) == -1 && errno == EINTR);
	alarms(0);
	CHECK(shared->text[15] == SIGALRM);
}

/* transfer lets a system call read or write the shared memory. */
static void transfer(const char *call)
{
	int p[2];
	char own[4] = "own";
	struct iovec v = {shared->text, 4};
	CHECK(pipe(p) == 0);
	memcpy(shared->text, "our", 4);
	if (!strcmp(call, "readv"))
		CHECK(write(p[1], own, 4) == 4 && readv(p[0], &v, 1) == 4);
	else
		CHECK((!strcmp(call, "write") ? write(p[1], shared->text, 4) : writev(p[1], &v, 1)) == 4 && read(p[0], own, 4) == 4);
	CHECK(own[1] == shared->text[1]);
}

/* copy writes into the private memory of a child, and reads it back. The child's memory ends after one page,
 * so the kernel copies no more than that. */
static char *lent;

static void copy(pid_t child, long size)
{
	static char out[2 * PAGE], in[2 * PAGE];
	const long want = size < PAGE ? size : PAGE;
	struct iovec far = {lent, size};
	memset(out, out[0] + 1, sizeof out);
	CHECK(process_vm_writev(child, &(struct iovec){out, size}, 1, &far, 1, 0) == want);
	CHECK(process_vm_readv(child, &(struct iovec){in, size}, 1, &far, 1, 0) == want);
	CHECK(memcmp(in, out, want) == 0 && lent[0] == 0);
}

int main(void)
{
	const int rw = PROT_READ | PROT_WRITE, private = MAP_PRIVATE | MAP_ANONYMOUS;
	shared = mmap(NULL, PAGE, rw, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	/* Private memory, a second view of the shared page, and a read-only file. */
	char *pages = mmap(NULL, 3 * PAGE, rw, private, -1, 0), line[100], word[100];
	CHECK(mremap(shared, 0, PAGE, MREMAP_MAYMOVE | MREMAP_FIXED, pages + PAGE) != MAP_FAILED);
	CHECK(mmap(pages + 2 * PAGE, PAGE, PROT_READ, MAP_SHARED | MAP_FIXED, open("/bin/sh", O_RDONLY), 0) != MAP_FAILED);
	sem_init(&shared->start, 1, 0), sem_init(&shared->end, 1, 0), sem_init(&shared->never, 1, 0);
	pthread_mutexattr_t a;
	pthread_mutexattr_init(&a);
	pthread_mutexattr_setpshared(&a, PTHREAD_PROCESS_SHARED);
	pthread_mutex_init(&shared->lock, &a);
	pthread_mutexattr_setrobust(&a, PTHREAD_MUTEX_ROBUST);
	pthread_mutex_init(&shared->robust, &a);
	pid_t child = 0;
	lent = mmap(NULL, 2 * PAGE, rw, private, -1, 0);
	CHECK(mprotect(lent + PAGE, PAGE, PROT_NONE) == 0);
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, NULL);
	for (int i = 0; i < 2; i++)
		if ((child = fork()) == 0)
			for (prctl(PR_SET_PDEATHSIG, SIGKILL);; sem_post(&shared->end))
				take(&shared->start), add(NULL);
	setlinebuf(stdout);
	for (printf("pid %d\n", getpid()); fgets(line, sizeof line, stdin); puts("done")) {
		long n = 0;
		sscanf(line, "%s %ld", word, &n);
		if (!strcmp(word, "count"))
			count(n, 1);
		else if (!strcmp(word, "increment"))
			CHECK(shared->counter++ == counted++);
		else if (!strcmp(word, "threads"))
			alarms(50000), count(n, 2), alarms(0);
		else if (!strcmp(word, "waits"))
			waits();
		else if (!strcmp(word, "often"))
			while (n-- > 0)
				CHECK(sem_trywait(&shared->never) == -1);
		else if (!strcmp(word, "stos")) {
			char *to = shared->text;
			__asm__ volatile("rep stosb" : "+D"(to), "+c"(n) : "a"('s') : "memory");
			CHECK(shared->text[0] == 's');
		} else if (!strcmp(word, "lock"))
			CHECK(pthread_mutex_lock(&shared->robust) == 0);
		else if (!strcmp(word, "unlock"))
			CHECK(pthread_mutex_unlock(&shared->robust) == 0);
		else if (!strcmp(word, "protect"))
			CHECK(mprotect(shared, PAGE, rw) == 0);
		else if (!strcmp(word, "below"))
			CHECK(mprotect(pages, 2 * PAGE, rw) == 0);
		else if (!strcmp(word, "relative"))
			CHECK(syscall(SYS_futex, &shared->never, FUTEX_WAIT, 0, &(struct timespec){0, 1000000}) == -1 && errno == ETIMEDOUT);
		else if (!strcmp(word, "unmap"))
			CHECK(munmap(pages + PAGE, 32) == 0);
		else if (!strcmp(word, "fork")) {
			CHECK(munmap(shared, PAGE) == 0);
			if (fork() == 0)
				_exit(0);
		} else if (!strcmp(word, "unmapped"))
			CHECK(syscall(SYS_futex, pages + PAGE, FUTEX_WAKE, 1) == -1 && errno == EFAULT);
		else if (!strcmp(word, "segment")) {
			int fd = open("/dev/shm/vader_segment.test", O_RDWR | O_CREAT, 0600);
			CHECK(ftruncate(fd, PAGE) == 0 && mmap(NULL, PAGE, rw, MAP_SHARED, fd, 0) != MAP_FAILED && close(fd) == 0);
		} else if (!strcmp(word, "copy"))
			copy(child, n);
		else if (!strcmp(word, "interrupted")) {
			for (alarms(2000); n > 0; n--)
				copy(child, 1);
			alarms(0);
		} else if (!strcmp(word, "replace"))
			memset(mmap(pages, 3 * PAGE, rw, private | MAP_FIXED, -1, 0), 'r', 3 * PAGE);
		else if (!strcmp(word, "replaced"))
			CHECK(pages[PAGE] == 'r' && pages[2 * PAGE] == 'r');
		else
			transfer(word);
	}
	return 0;
}
