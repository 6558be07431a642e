//go:build tenth

package tenth

// Divisor divides each size that stands for a time on the link.
const Divisor = 10
