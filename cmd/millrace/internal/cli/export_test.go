package cli

// These serve the tests that need the real verbs, and so cannot be in this package.
var (
	ExpandPaths  = expandPaths
	JoinSwitches = joinSwitches
)
