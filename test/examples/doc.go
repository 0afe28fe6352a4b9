// Package examples runs the programs of examples/clients against three server processes, and
// kills the leader of their streams while they write.
//
// A kill alone seldom hits the moment between a write and its reply. Therefore each program
// talks through a proxy (proxy_test.go), which also loses replies and answers with each error
// of "not done" and "unknown". Afterwards the test asks the server: each job must be in the
// stream once and in order, and none may be pending.
//
// The Go program runs with every `go test`. The others run only with -installed, as in
// `make examples`. With it, a missing Debian package is a failure. Java and Rust are reported
// as not run if Maven or Cargo cannot fetch their libraries, unless -all makes that a failure.
//
// applications_test.go runs the code that docs/how-to/applications.md shows.
package examples
