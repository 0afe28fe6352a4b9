// Package pinned keeps the results of Go 1.26 where later releases of Go have other ones.
//
// Millrace 1.2 was built with Go 1.26, and every replica must compute the same from a record, whichever Go has built it.
// A reply counts too, because a script can store it. So the state machine uses this package for the numbers that it reads,
// and for a client's text that it quotes, splits at letters, or compares with other such text regardless of case.
package pinned
