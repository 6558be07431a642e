/* mapped: counts in a file that it has mapped for shared writing, and reads the count back by pread. */
#include "work.h"
#include <fcntl.h>
#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>

int main(int argc, char **argv)
{
	char name[] = "/tmp/mapped.XXXXXX";
	int fd = mkstemp(name);
	CHECK(fd >= 0 && ftruncate(fd, 4096) == 0);
	uint32_t *counter = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0), count = 0, in_file;
	work_begin(argc, argv);
	while (work_more()) {
		CHECK(__atomic_add_fetch(counter, 1, __ATOMIC_SEQ_CST) == ++count);
		CHECK(syscall(SYS_futex, counter, FUTEX_WAIT, 0, NULL) == -1 && errno == EAGAIN);
		CHECK(pread(fd, &in_file, sizeof in_file, 0) == sizeof in_file);
		report("missing in the file", count - in_file);
		nap(20000);
	}
	unlink(name);
	return work_end();
}
