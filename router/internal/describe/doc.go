// Package describe builds the replies of COMMAND INFO, DOCS and GETKEYS from the lines of the command table,
// in the shapes that Redis has. Its functions are pure.
package describe
