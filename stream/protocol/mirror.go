package protocol

import (
	"bytes"
	"fmt"
	"strings"

	"millrace/internal/base/pinned"
	"millrace/resp"
)

// Mirror says that the streams whose names begin with Prefix are copies from another cluster. Each shard stores
// all mirrors as JSON in a system key. Package mirror does the copying.
type Mirror struct {
	Name    string `json:"name"`
	Prefix  string `json:"prefix"`
	From    string `json:"from"`    // addresses of the source, with commas
	Cluster string `json:"cluster"` // its ID
	State   string `json:"state"`
	Epoch   uint64 `json:"epoch"` // the shard's time when the mirror was created or renewed
	// Tagged says that the names which begin with "{" and Prefix are copies too: {q:jobs}:dead belongs to q:jobs.
	Tagged bool `json:"tagged,omitempty"`
	// BehindMS is the time since which the shard has not caught up, so that its next leader knows the lag. It is
	// zero while the lag is small.
	BehindMS int64 `json:"behind_ms,omitempty"`
	// Copied says that the source has copied this cluster since its clients last wrote, as in a failback that has run to its end.
	Copied bool `json:"copied,omitempty"`
}

// Prefixes returns the beginnings of the names of m.
func (m Mirror) Prefixes() []string {
	if m.Tagged {
		return []string{m.Prefix, TagPrefix(m.Prefix)}
	}
	return []string{m.Prefix}
}

// TagPrefix returns the beginning of the names that have the slot of a name with a prefix, because it is their hash tag.
// It is empty if the prefix needs no such names: it has a tag of its own, or it covers all names.
func TagPrefix(prefix string) string {
	if prefix == "" || strings.Contains(prefix, "{") {
		return ""
	}
	return "{" + prefix
}

// Covers reports whether a name belongs to m.
func (m Mirror) Covers(name []byte) bool {
	return MirrorsName(m.Prefix, name) || m.Tagged && len(name) > 0 && name[0] == '{' && bytes.HasPrefix(name[1:], []byte(m.Prefix))
}

// The bounds of mirrors.
const (
	MaxMirrors    = 16   // of a cluster
	MaxMirrorWord = 1024 // bytes of an argument of a command about a mirror
)

// The states of a mirror.
const (
	MirrorFollowing = "following" // only the mirror writes
	MirrorPaused    = "paused"    // nobody writes
	MirrorPromoted  = "promoted"  // only clients write, for good
	MirrorDropped   = "dropped"   // the same, and it is not stored
	MirrorDraining  = "draining"  // like promoted, but workers get no further jobs, because a failback is about to stop all writes
)

// Unmirrored begins the names of streams with entries that a mirror has set aside. No mirror has these names.
const Unmirrored = "unmirrored:"

// Origin tells of which stream another one is the copy. It is zero for a stream that no mirror has written, and again once
// its fence is above those of the original; see entries.nextFence.
type Origin struct {
	Epoch  uint64 // of the mirror
	Number uint64 // store.Head.Number at the source
}

// Holds reports whether m keeps clients from writing.
func (m Mirror) Holds() bool { return m.State == MirrorFollowing || m.State == MirrorPaused }

// RefuseWrite returns the reply to a client's write to a key that m writes.
func (m Mirror) RefuseWrite(key []byte) *resp.Value {
	return new(resp.Err(pinned.Escape(fmt.Sprintf("MIRRORED %.128q is written by mirror %q; promote it first", key, m.Name))))
}

// RefuseDelivery returns the reply to a worker that asks for jobs while m drains.
func (m Mirror) RefuseDelivery(key []byte) *resp.Value {
	return new(resp.Err(pinned.Escape(fmt.Sprintf("MIRRORED %.128q gives out no jobs during the failback of mirror %q", key, m.Name))))
}

// MirrorsName reports whether a mirror with a prefix copies the stream name. It ignores Mirror.Tagged.
func MirrorsName(prefix string, name []byte) bool {
	return bytes.HasPrefix(name, []byte(prefix)) && !bytes.HasPrefix(name, []byte(Unmirrored))
}
