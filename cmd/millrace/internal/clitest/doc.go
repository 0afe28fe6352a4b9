// Package clitest has what the tests of the verbs share: a fake node, and files as users save them. Only tests import it.
package clitest
