// Package owner decides whether a node may delete objects in the bucket of tiered storage. A cluster that runs on copies of another
// one's disks has the same ID and refers to the same segments, so the ID cannot decide that.
//
// A running cluster therefore renews a claim: it records a random name in its meta group, and then writes an object of that name.
// A copy lacks all names that were recorded after it was taken, so the next renewal shows it up for good. Until then it looks
// like a cluster that was restarted or moved, and [Judge] makes it wait for that renewal.
//
// The bucket needs no conditional writes, but must list an object as soon as its write has returned. Uploads never wait for a claim,
// because their names are random.
//
//	judge.go     the rules
//	place.go     where a directory was when its cluster last had the claim
//	claimant.go  reads and renews the claims
package owner

import "time"

const (
	// rebootWait is several renewals long, so a copy under the original's address sees one if the original runs.
	rebootWait = 5 * maxRenewal
	// moveWait outlasts a planned stop of the original. Garbage only stays longer meanwhile.
	moveWait = 6 * time.Hour
)

// Standing says whether a node may delete objects.
type Standing uint8

const (
	// Waiting means that the node may be a copy whose original has yet to renew the claim.
	Waiting Standing = iota
	// Owner means that the node may renew the claim, and delete.
	Owner
	// Displaced means that another copy of the cluster has the claim. Only a person ends that.
	Displaced
)

// Facts are the input of Judge.
type Facts struct {
	// Rival says that the bucket's highest number is on a claim that this cluster has not recorded.
	Rival bool
	// Unclaimed says that neither the bucket nor the cluster has a claim.
	Unclaimed bool
	// Entitled says that this process, or a running member of its cluster, has had the claim.
	Entitled bool
	Distance Distance
	// Watched is the time for which this process has read the claims without finding a rival.
	Watched time.Duration
}

// Judge returns the standing of a node. For Waiting, it also returns the time that is left.
func Judge(f Facts) (Standing, time.Duration) {
	switch {
	case f.Rival:
		return Displaced, 0 // however old that claim is: its cluster may be down, and has gone on from the state of this one
	case f.Unclaimed:
		return Owner, 0 // a new, restored, recovered or upgraded cluster
	case f.Entitled:
		return Owner, 0 // a copy of a disk has no running process. So a failover, or the move of one node, never waits
	case f.Distance == SameDirectory:
		return Owner, 0 // the directory is locked, so the process that had the claim has ended
	}
	wait := moveWait
	if f.Distance == SameAddress {
		wait = rebootWait
	}
	if f.Watched < wait {
		return Waiting, wait - f.Watched
	}
	return Owner, 0
}
