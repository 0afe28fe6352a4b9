// Package leaderships hands the leaderships of a node to other voters when it stops or is unfit to lead, and finds the leaders that it does not know.
//
// A leadership goes only to a voter that answers, accepts it, and is fitter than this node. Without such a voter it stays.
package leaderships
