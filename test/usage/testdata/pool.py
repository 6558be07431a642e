"""pool.py KIND TASKS SECONDS: runs tasks of so much CPU time in eight workers, and checks their results."""
import concurrent.futures
import multiprocessing
import sys
import time


def task(job):
    number, seconds = job
    end = time.process_time() + seconds
    while time.process_time() < end:
        sum(range(100000))
    return number * number


def worker(jobs, results):
    for job in iter(jobs.get, None):
        results.put(task(job))


def by_pool(jobs):
    with multiprocessing.Pool(8) as pool:
        return pool.map(task, jobs)


def by_executor(jobs):
    with concurrent.futures.ProcessPoolExecutor(8) as pool:
        return list(pool.map(task, jobs))


def by_joblib(jobs):
    import joblib
    return joblib.Parallel(8)(joblib.delayed(task)(job) for job in jobs)


def by_queue(jobs):
    todo, done = multiprocessing.Queue(), multiprocessing.Queue()
    for _ in range(8):
        multiprocessing.Process(target=worker, args=(todo, done)).start()
    for job in jobs + 8 * [None]:
        todo.put(job)
    return sorted(done.get() for _ in jobs)


if __name__ == "__main__":
    numbers = range(int(sys.argv[2]))
    assert globals()["by_" + sys.argv[1]]([(n, float(sys.argv[3])) for n in numbers]) == [n * n for n in numbers]
