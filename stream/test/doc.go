// Package test tests the packages of stream together. Most tests apply commands to a state.State, as a shard does, and
// then look at the replies or at the stored records. The package has no code of its own.
//
// The prefix of a file names the package that it mostly tests. The files with the prefix harness have what the tests
// share: a simple model of a stream, and functions that look into the memory of a shard.
//
// A behaviour that a sequence of commands can show belongs in a script in stream/testdata instead.
package test
