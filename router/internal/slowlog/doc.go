// Package slowlog keeps the entries of SLOWLOG, and shortens commands as Redis does for them.
// The caller decides which commands are slow, and removes their passwords.
package slowlog
