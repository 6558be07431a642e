"""Maps tasks over a pool until the file "stop" exists. Each task must run once, in the first workers."""
import multiprocessing
import os
import time


def task(number):
    end = time.process_time() + 0.01
    while time.process_time() < end:
        pass
    line = f"{number} {os.urandom(8).hex()} {os.getpid()}\n"
    with open("tasks", "a") as log:
        log.write(line)
    return line


def workers():
    return sorted(p.pid for p in multiprocessing.active_children())


with multiprocessing.Pool(3) as pool:
    first, results = workers(), []
    print(*first, flush=True)
    while not os.path.exists("stop"):
        numbers = range(len(results), len(results) + 12)
        results += pool.map(task, numbers, 1)
        assert [int(r.split()[0]) for r in results[-12:]] == list(numbers)
    assert workers() == first, "a worker was replaced"
with open("tasks") as log:
    assert sorted(log) == sorted(results), "the log and the results differ"
