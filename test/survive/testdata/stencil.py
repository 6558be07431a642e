"""stencil.py ROUNDS: spreads heat over a plate of 30 MiB, and saves it."""
import sys

import numpy

plate = numpy.random.default_rng(1).random((2000, 2000))
for number in range(int(sys.argv[1])):
    plate[1:-1, 1:-1] = (plate[2:, 1:-1] + plate[:-2, 1:-1] + plate[1:-1, 2:] + plate[1:-1, :-2]) / 4
    if number % 20 == 0:
        print(number, plate.sum(), flush=True)
numpy.save("plate", plate)
