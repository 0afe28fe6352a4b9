// Package cli is what all verbs of millrace share: the common flags, the connection to a node, the output, and the exit codes.
//
// A verb declares an [Operator], and builds its command with [Operator.Verb], or with [Operator.Change] if it
// changes something. It then gets contexts, passwords, TLS, --timeout, --output and completion as every other verb has them.
// Results go to standard output, and progress, warnings and questions to standard error.
// A verb never ends the process: it returns an error, and [Run] turns that into an exit code.
//
// The package knows no subject. Its only verb is context, which edits the saved flags.
package cli
