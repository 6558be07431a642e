# Starts the idle processes of a desktop, and ends when they are there. Each has 50 descriptors and 300 areas.
import ctypes, mmap, os, socket, sys, time

program = os.open(sys.executable, os.O_RDONLY)
for _ in range(250):
    ctypes.CDLL(None).mmap(None, 4096, mmap.PROT_READ, mmap.MAP_PRIVATE, program, ctypes.c_long(0))
for _ in range(200):
    if os.fork() == 0:
        os.setsid()
        kept = [(socket.socketpair(), os.pipe(), os.eventfd(0), open(os.devnull), open(sys.executable)) for _ in range(6)]
        for fd in range(3):
            os.dup2(program, fd)
        time.sleep(1e6)
