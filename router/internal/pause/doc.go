// Package pause keeps the state of CLIENT PAUSE, and tells how long a command has to wait.
package pause
