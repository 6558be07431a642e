// robust holds a robust mutex in the file "mutex" until the file "go" exists. It then prints the result
// of unlocking it, and whether the kernel has the same robust list as before.
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static void *robust_list(void) {
	void *head = NULL;
	size_t size;
	syscall(SYS_get_robust_list, 0, &head, &size);
	return head;
}

int main(void) {
	int fd = open("mutex", O_RDWR | O_CREAT, 0600);
	if (ftruncate(fd, 4096)) return 1;
	pthread_mutex_t *mutex = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	pthread_mutexattr_t kind;
	pthread_mutexattr_init(&kind);
	pthread_mutexattr_setrobust(&kind, PTHREAD_MUTEX_ROBUST);
	pthread_mutexattr_setpshared(&kind, PTHREAD_PROCESS_SHARED);
	if (pthread_mutex_init(mutex, &kind) || pthread_mutex_lock(mutex)) return 1;
	void *list = robust_list();
	close(creat("ready", 0600));
	while (access("go", F_OK)) usleep(20000);
	printf("unlock %d, same list %d\n", pthread_mutex_unlock(mutex), list == robust_list());
	return 0;
}
