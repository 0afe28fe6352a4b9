// Package subcommand runs the subcommands of MILLRACE and DEBUG from a [Table], and makes their replies.
//
// A result is JSON in a bulk string, so that programs need no parser of their own. The first word of an error says whether
// the operation was done, and whether to try again; see [Reply]. The package knows no subcommand by name: each subsystem lists its own.
package subcommand
