// Package suites runs Redis's own tests against a node of Millrace.
//
// Redis's source has the tests, and test/compat/redis86.sh fetches and builds it. None of
// them is kept here. The package copies them to a temporary directory, has them reconnect
// after a failed test, and has them ignore settings of Redis's encodings. It also lets those
// of ACL run against a server that they have not started.
//
// testdata/known.txt lists each test that fails, with the reason. A failure that is not
// listed fails the Go test, and so does a listed one that passes. Tests that use a command
// that Millrace does not serve are only counted.
package suites
