// Package logins slows down the guessing of passwords, by the address from which wrong ones come.
// It never locks out a client that knows its password. Time is an argument.
package logins
