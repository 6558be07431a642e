/* ring is a program for two ranks of MPI. They exchange large and small messages, and write into each other's
 * memory, until the file "stop" exists. Rank 0 writes a line for each round, and "bad" for wrong data. */
#include <mpi.h>
#include <stdio.h>
#include <unistd.h>

enum { N = 100000 };
static long out[N], in[N], window[N];

static void check(const long *data, long round, int from)
{
	for (long i = 0; i < N; i++)
		if (data[i] != round * N * 2 + i * 2 + from) {
			printf("bad: round %ld, number %ld\n", round, i);
			return;
		}
}

int main(int argc, char **argv)
{
	int rank, stop = 0;
	MPI_Win win;
	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Win_create(window, sizeof window, sizeof *window, MPI_INFO_NULL, MPI_COMM_WORLD, &win);
	setlinebuf(stdout);
	for (long round = 0; !stop; round++) {
		for (long i = 0; i < N; i++)
			out[i] = round * N * 2 + i * 2 + rank;
		MPI_Sendrecv(out, N, MPI_LONG, !rank, 0, in, N, MPI_LONG, !rank, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		check(in, round, !rank);
		MPI_Win_fence(0, win);
		MPI_Put(out, N, MPI_LONG, !rank, 0, N, MPI_LONG, win);
		MPI_Win_fence(0, win);
		check(window, round, !rank);
		if (rank == 0) {
			printf("round %ld\n", round);
			stop = access("stop", F_OK) == 0;
		}
		MPI_Bcast(&stop, 1, MPI_INT, 0, MPI_COMM_WORLD);
	}
	MPI_Win_free(&win);
	return MPI_Finalize();
}
