# Starts the idle processes of a desktop, and ends when they are there. Each has 50 descriptors.
import os, socket, time

kept = [socket.socketpair() for _ in range(8)] + [os.pipe() for _ in range(8)] + [open(os.devnull) for _ in range(15)]
for _ in range(200):
    if os.fork() == 0:
        os.setsid()
        for fd in range(3):
            os.dup2(kept[-1].fileno(), fd)
        time.sleep(1e6)
