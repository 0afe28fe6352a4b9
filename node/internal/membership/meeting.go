package membership

import "millrace/shard/witness"

// Claim is the first message of each side of a meeting. It travels as JSON.
type Claim struct {
	Address string `json:"address"`      // the peer address that the sender advertises
	Listed  bool   `json:"listed"`       // the sender's map has the sender
	Settled bool   `json:"settled"`      // it has it at Address
	Version uint64 `json:"version"`      // of that map
	Led     bool   `json:"led"`          // the sender follows a leader that has brought its map up to date
	YouAt   string `json:"your_address"` // where that map has the receiver; empty if it has no such node
	// Yours is the latest mark that the sender has of the receiver.
	Yours witness.Mark `json:"your_mark"`
}

// Findings are the second message: what a side has found out about the other's Claim. They travel as JSON.
type Findings struct {
	// Behind is about the sender, whose directory lacks the mark that the receiver has of it.
	Behind bool `json:"behind,omitempty"`
	// The others are Facts about the receiver.
	Removed       bool `json:"removed,omitempty"`
	Rival         bool `json:"rival,omitempty"`
	FormerAddress bool `json:"former_address,omitempty"`
	GivenUp       bool `json:"given_up,omitempty"`
	Connected     bool `json:"connected,omitempty"`
}

// Side is all that one node has said in a meeting.
type Side struct {
	Claim
	Findings
}

// Meeting is the exchange at the start of a connection. Both nodes get the same messages, so each knows how the other judges it.
type Meeting struct {
	Node        string // the ID of the other node
	Own, Theirs Side
}

// Other returns the standing of the other node, as this one judges it.
func (m Meeting) Other() Standing { return Judge(facts(m.Own, m.Theirs)) }

// Self returns the standing of this node, as the other one judges it.
func (m Meeting) Self() Standing { return Judge(facts(m.Theirs, m.Own)) }

func facts(judge, process Side) Facts {
	unlisted := judge.YouAt == ""
	return Facts{
		Removed:        judge.Removed || Dropped(process.Listed, process.Version, !unlisted, judge.Version),
		Unlisted:       unlisted,
		Rival:          judge.Rival,
		Elsewhere:      judge.Misses(process.Claim),
		Behind:         process.Behind,
		Settled:        process.Settled,
		FormerAddress:  judge.FormerAddress,
		GivenUp:        judge.GivenUp,
		Connected:      judge.Connected,
		JudgeBehind:    judge.Behind,
		JudgeLed:       judge.Led,
		JudgeSettled:   judge.Settled,
		JudgeElsewhere: process.Misses(judge.Claim),
	}
}

// Misses reports whether the sender of c has the sender of other at another address than the one that it claims.
func (c Claim) Misses(other Claim) bool { return c.YouAt != "" && c.YouAt != other.Address }

// Dropped reports whether a node was removed and then dropped from a full map: its own map lists it, and a later one does not.
func Dropped(inOwn bool, own uint64, inOther bool, other uint64) bool {
	return inOwn && !inOther && other >= own
}

// Believed reports whether this node must accept the other one's verdict on it. Only a node of its own map can end it, and only
// one at the address in that map can call it a copy: a copy of the cluster says such things of the originals, too.
func (m Meeting) Believed() bool {
	other := m.Other()
	if m.Self() == Removed {
		hasNoMap := m.Own.Version == 0
		return other.Admitted() && (other != Empty || hasNoMap)
	}
	return other == Member || other == RolledBack && !m.Own.Misses(m.Theirs.Claim)
}
