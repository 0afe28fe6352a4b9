package clitest

import (
	"os"
	"testing"
)

// Main runs the tests of a package, and keeps them away from the contexts of the person who runs them.
func Main(m *testing.M) {
	_ = os.Unsetenv("XDG_CONFIG_HOME") // cannot fail on Unix
	_ = os.Unsetenv("HOME")
	os.Exit(m.Run())
}
