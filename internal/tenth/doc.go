// Package tenth scales frames for test/office, which emulates gigabit with a tenth of the link and of the
// memory. A frame must then take as long as on gigabit. Its one invariant: without the build tag tenth, it
// changes nothing.
package tenth
