"""pool.py WORKERS HOME MIB REWRITE TASK: an endless Pool whose workers run worker.c."""
import ctypes
import itertools
import multiprocessing
import os
import random
import sys

workers, home = map(int, sys.argv[1:3])
mib, rewrite, seconds = map(float, sys.argv[3:])
worker = ctypes.CDLL(os.path.abspath("worker.so"))
worker.begin.argtypes = [ctypes.c_int, ctypes.c_double, ctypes.c_double]
worker.work.argtypes = [ctypes.c_double]


def task(_):
    worker.work(random.uniform(seconds / 2, seconds * 3 / 2))


pool = multiprocessing.get_context("fork").Pool(workers, worker.begin, (home, mib, rewrite))
for _ in pool.imap_unordered(task, itertools.count()):
    pass
