"""Uses each function of module mosix. aware.c prints the same."""
import concurrent.futures
import sys

import mosix

try:
    mosix.move("n2")
except mosix.NoAgent:
    print("no agent")
    sys.exit()
mosix.move("n2")
print("on %s from %s" % mosix.where())
for node, want in ('mo"on', mosix.Error), ("n4", mosix.Stays):
    try:
        mosix.move(node)
        sys.exit("moved to " + node)
    except mosix.Error as error:
        assert type(error) is want, error
watcher = concurrent.futures.ThreadPoolExecutor().submit(mosix.moved, "n2")
mosix.move("n3")
print("moved to", watcher.result().node)
mosix.stay()
mosix.go()
