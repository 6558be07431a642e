// Eigen asks for the sizes of the caches at its first large product, and the last bits depend on them.
// The stages and INT 4 are as in c/staged.c.
asm(".macro cpuid; int $4; .byte 0x0f, 0xa2; .endm");

#include <eigen3/Eigen/Core>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

static void stage(const char *at, const char *go) {
	FILE *f = fopen(at, "w");
	fprintf(f, "%d\n", getpid()), fclose(f);
	while (access(go, F_OK))
		usleep(50000);
}

int main(int argc, char **) {
	signal(SIGSEGV, [](int) {});
	Eigen::MatrixXd wide = Eigen::MatrixXd::Random(40, 5000), square;
	if (argc > 1) Eigen::l1CacheSize(); // it asks at home, and so can stay away
	stage("at1", "go1");
	square = wide * wide.transpose();
	stage("at2", "go2");
	printf("%a %a, caches %ld %ld\n", square(1, 2), square.sum(), Eigen::l1CacheSize(), Eigen::l2CacheSize());
}
