# needs: node
# Each turn of the event loop takes some milliseconds.
exec node -e '
let x = 1
function turn() { for (let i = 0; i < 1e6; i++) x = Math.imul(x, 1103515245) + 12345 | 0; setImmediate(turn) }
turn()'
