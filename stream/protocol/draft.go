package protocol

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/stream/rdb"
)

// An import loads a large stream or a partition in pieces, under another name; see partitions/draft.go and dump/adopt.go.
// That stream is a draft. Its name begins with DraftPrefix and a token.
const (
	DraftPrefix   = "millrace-import:draft:"
	maxDraftToken = 64
)

// DraftLifeMS is the time for which a draft outlives its last piece.
const DraftLifeMS = 3600_000

// DraftName returns the name of the draft of a partition. token tells imports apart, and must not have a "{".
func DraftName(token string, partitionName []byte) []byte {
	return append([]byte(DraftPrefix+token), partitionName...)
}

// WholeSuffix ends the name of the draft of an ordinary stream. It follows a hash tag, where no partition has it.
const WholeSuffix = "}:whole"

// StreamDraftName returns the name of the draft of the ordinary stream key. token is as for DraftName.
func StreamDraftName(token string, key []byte) []byte {
	sum := sha256.Sum256(key)
	for i, slot := 0, kv.Slot(key); ; i++ { // every slot comes up within six digits
		if kv.Slot(fmt.Append(nil, i)) == slot {
			return DraftName(token, fmt.Appendf(nil, ":%x{%d%s", sum[:16], i, WholeSuffix))
		}
	}
}

// DraftOptions returns the argument of XPART ADOPT with the options of s that a draft cannot have.
func DraftOptions(s *rdb.Stream) []byte {
	return rdb.EncodeStream(&rdb.Stream{Fence: s.Fence, Policy: s.Policy, Compact: s.Compact})
}

// WholeStream is the partition number of a draft that is to become an ordinary stream.
const WholeStream = -1

// ParseDraftName returns the number of the partition that a draft is to become, or WholeStream.
func ParseDraftName(name []byte) (p int, ok bool) {
	if IsStreamDraftName(name) {
		return WholeStream, true
	}
	tag := bytes.IndexByte(name, '{')
	if tag < 0 || !bytes.HasPrefix(name, []byte(DraftPrefix)) {
		return 0, false
	}
	_, p, ok = partition.ParseName(name[tag:])
	return p, ok
}

// IsStreamDraftName reports whether StreamDraftName may have made a name. It may be in a numbered database.
func IsStreamDraftName(name []byte) bool {
	name = database.Of(name).Name(name)
	return bytes.HasPrefix(name, []byte(DraftPrefix)) && bytes.HasSuffix(name, []byte(WholeSuffix))
}
