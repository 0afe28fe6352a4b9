// Package usage counts which scripts and keys make the load of a node. All replicas of the node share one [Scripts] and one [Keys].
// [Databases] divides the stored keys so that the size of each database can be estimated. [Reports] shows these counts, the
// sizes of keys and databases, and the traffic of clients to operators.
//
// Clients can send any number of scripts and keys, so their tables have a fixed size, and keep the heavy hitters by the algorithm
// Space-Saving (Metwally, Agrawal and El Abbadi, 2005). A hash chooses a set of eight places. A newcomer takes the place with the
// least weight, and inherits that weight, so that a steady newcomer outlasts a flood of items that come once. Its figures
// begin at zero, so they are never too high.
package usage

// A table has sets × ways places.
const (
	sets = 64
	ways = 8
)
