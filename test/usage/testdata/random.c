// Prints a random number after the file go exists, and whether other memory has kept its content.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

int main(void) {
	struct { unsigned size, prot, flags, reserved[13]; } wanted;
	long (*vgetrandom)(void *, size_t, unsigned, void *, size_t) = dlsym(dlopen("linux-vdso.so.1", RTLD_NOW | RTLD_NOLOAD), "__vdso_getrandom");
	if (!vgetrandom || vgetrandom(NULL, 0, 0, &wanted, ~0UL) != 0) return puts("none"), 0;
	char *states = mmap(NULL, 4096, wanted.prot, wanted.flags, -1, 0), *state = states + 3 * 192; // as libraries pad them
	char *cache = mmap(NULL, 4096, wanted.prot, wanted.flags, -1, 0);
	// This has all the flags that MAP_DROPPABLE implies, but Linux never empties it.
	char *secret = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (madvise(secret, 4096, MADV_WIPEONFORK) || madvise(secret, 4096, MADV_DONTDUMP)) return 2;
	strcpy(secret, "secret"), strcpy(cache, "cache");
	unsigned long n;
	vgetrandom(&n, sizeof n, 0, state, wanted.size);
	close(creat("ready", 0600));
	while (access("go", F_OK)) usleep(20000);
	int emptied = memcmp(states, states + 1, 4095) == 0; // the kernel's new seed of each minute would hide an old state
	if (vgetrandom(&n, sizeof n, 0, state, wanted.size) != sizeof n) return 2;
	printf("%lx emptied=%d [%s] [%s]\n", n, emptied, secret, cache);
}
