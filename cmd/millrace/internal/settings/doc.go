// Package settings turns the flags, the environment and the YAML file of a server into a node.Config.
//
// [AddFlags] declares every setting once, and [Load] merges the sources, reads the files that they name, and
// checks the result. The server and config check both call Load, so they accept the same settings.
// The package starts no node and writes no file.
package settings
