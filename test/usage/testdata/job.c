/* Uses as many seconds of CPU time as its argument says, and prints that argument. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int main(int argc, char **argv) {
	while (clock() < atof(argv[argc - 1]) * CLOCKS_PER_SEC)
		for (volatile int i = 0; i < 3000000; i++) {}
	return puts(argv[argc - 1]) < 0;
}
