# needs: /usr/bin/python3
OMP_NUM_THREADS=1 exec /usr/bin/python3 -c '
import numpy
a = numpy.ones((300, 300))
while True: numpy.linalg.qr(a @ a)'
