// Package trail gives each command in the audit log its second line, which tells the result. It reads the
// result from the reply, and writes "unknown" where the reply does not tell.
package trail
