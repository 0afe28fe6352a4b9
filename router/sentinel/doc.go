// Package sentinel chooses the node that clients of Redis Sentinel take for the master of a name.
//
// Any node serves any command, so a poor choice costs a hop and never data. A change of the choice is dearer, because
// clients then close their connections. So a name first goes to the leader of its database, and then stays
// with that node for as long as the node is ready, wherever the leadership goes.
//
// Nodes agree by exchanging [Report]s, in which the [Choice] with the highest epoch wins. They store nothing, and
// exchange nothing until the first client asks. A node in a minority can confirm no choice, so it guesses.
// The package knows no connections.
package sentinel
