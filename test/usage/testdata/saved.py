"""saved.py NAME: counts to 3 in a file or a pool, and waits for the test after each of the first two steps."""
import multiprocessing
import os
import sys
import time


def sqlite():
    import sqlite3
    db = sqlite3.connect("db", isolation_level=None)
    db.execute("create table t(i)")
    while db.execute("insert into t values(0)"):
        yield db.execute("select count(*) from t").fetchall()[0][0]


def count_in(array):
    while True:
        array[:] += 1
        array.flush()
        yield int(array[:].mean())


def hdf5():
    import h5py
    yield from count_in(h5py.File("data.h5", "w").create_dataset("a", (1 << 18,), "i8"))


def memmap():
    import numpy
    yield from count_in(numpy.memmap("data", "i8", "w+", shape=1 << 18))


def pool():
    with multiprocessing.get_context(sys.argv[1]).Pool(2) as workers:
        for n in range(1, 4):
            yield sum(workers.map(abs, [-1] * n))


def joblib():
    from joblib import Parallel, delayed
    with Parallel(2) as workers:
        for n in range(1, 4):
            yield sum(workers(delayed(abs)(-1) for _ in range(n)))


if __name__ == "__main__":
    steps = globals().get(sys.argv[1], pool)()
    for mark, gate in ("ready", "go"), ("counted", "end"), ("done", "."):
        print(next(steps), flush=True)
        open(mark, "w").close()
        while not os.path.exists(gate):
            time.sleep(0.02)
    steps.close()
