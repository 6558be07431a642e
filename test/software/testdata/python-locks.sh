# what: python3's own tests of locks, conditions, barriers and queues between processes
# needs: /usr/bin/python3 /usr/lib/python3.11/test/test_multiprocessing_fork.py
# packages: python3 libpython3.11-testsuite
# seconds: 600
export TESTS='WithProcessesTest(Lock|Semaphore|Condition|Event|Barrier|Queue|Value|Array|Pool)$'
exec /usr/bin/python3 "$SOFTWARE/pytests.py" test_multiprocessing_fork
