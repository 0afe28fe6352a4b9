// Package mutant names wrong implementations that the tests must catch. They are bugs that
// systems like this one have had. `make mutants` shows that a test fails with each of them.
//
// In a normal build all names are the constant false, so that the compiler leaves out the wrong
// branches. With the build tag mutants they are variables, and the environment variable MUTANT
// selects one bug by its letter or digit. test/mutants has the table of the tests that catch them.
package mutant
