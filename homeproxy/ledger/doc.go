// Package ledger decides what home does with the calls of a protected guest, and remembers what has
// happened since its last copy. Its one invariant: nothing final depends on work that the guest has
// done after that copy.
//
// Sort puts a call into one of three groups:
//
//   - It has no effect. Home makes it.
//   - It can be undone, and no other process can see it. Home makes it, and Undo lists the calls that
//     take it back.
//   - It is an effect, as each write is. Home makes it only for a thread that stands at this call in
//     the copy. Kept has its result.
//
// All changes are entries, which the caller writes to a journal before it acts. The next agent gets
// the same Ledger by adding them again.
package ledger
