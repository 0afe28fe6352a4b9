package streams

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// An ordinary stream that is too large for one RESTORE arrives in pieces, as a partition does (partition_draft.go). Its draft is
// in the slot of its key, so one command gives it that name, and no client sees half a stream.

const (
	// wholeStream is the partition number of a draft that is to become an ordinary stream.
	wholeStream = -1
	// wholeSuffix ends the name of such a draft. It follows a hash tag, where no partition has it.
	wholeSuffix = "}:whole"
)

// StreamDraftName returns the name of the draft of the ordinary stream key. token is as for DraftName.
func StreamDraftName(token string, key []byte) []byte {
	sum := sha256.Sum256(key)
	for i, slot := 0, kv.Slot(key); ; i++ { // every slot comes up within six digits
		if kv.Slot(fmt.Append(nil, i)) == slot {
			return DraftName(token, fmt.Appendf(nil, ":%x{%d%s", sum[:16], i, wholeSuffix))
		}
	}
}

// isStreamDraftName reports whether StreamDraftName may have made a name. It may be in a numbered database.
func isStreamDraftName(name []byte) bool {
	name = database.Of(name).Name(name)
	return bytes.HasPrefix(name, []byte(draftPrefix)) && bytes.HasSuffix(name, []byte(wholeSuffix))
}

// DraftOptions returns the argument of XPART ADOPT with the options of s that a draft cannot have.
func DraftOptions(s *rdb.Stream) []byte {
	return rdb.EncodeStream(&rdb.Stream{Fence: s.Fence, Policy: s.Policy, Compact: s.Compact})
}

// _XADOPT draft key pieces expireAtMS options [REPLACE]: turns a draft with so many pieces into the ordinary stream key.
var xadopt = keyspace.Command{
	Command: command.Command{
		Name: "_xadopt", Arity: -6, Flags: command.Write | command.Internal, Group: "stream", Level: level.StreamsLoadInPieces,
		Keys:    command.Keys{First: 1, Last: 2, Step: 1, Access: "RW update"},
		Summary: "Turns a draft into an ordinary stream.",
	},
	Work: keyspace.Work{Fixed: 2*keyspace.ValueWork.Fixed + 8*keyspace.FewAdded},
	Run:  withTx(runXAdopt),
}

var (
	errAdoptLevel       = resp.Err("TRYAGAIN The shard has yet to reach feature level 7. The command was not done.")
	errAdoptLacking     = resp.Err("ERR the draft is missing or not whole, so the stream was not created")
	errAdoptPartitioned = resp.Err("ERR the key belongs to a partitioned stream; delete that first")
)

func runXAdopt(tx *Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.StreamsLoadInPieces {
		return errAdoptLevel, nil
	}
	draft, key := argv[1], argv[2]
	pieces, validPieces := keyspace.ParseUnsigned(argv[3])
	expireAtMS, validDeadline := command.ParseInt(argv[4])
	replace := len(argv) == 7 && command.IsWord(argv[6], "REPLACE")
	v, errDecode := rdb.Decode(argv[5], keyspace.DumpBudget(key))
	options := v.Stream
	switch {
	case len(argv) > 6 && !replace, bytes.Equal(draft, key):
		return command.ErrSyntax, nil
	case !validPieces || !validDeadline || expireAtMS < 0:
		return command.ErrNotInteger, nil
	case kv.Slot(draft) != kv.Slot(key):
		return keyspace.ErrCrossSlot, nil
	case errDecode != nil || options == nil || len(options.Groups) > 0 || !restorable(options):
		return keyspace.ErrRestoreFormat, nil
	}
	old, err := tx.Key(key)
	switch {
	case err != nil:
		return resp.Value{}, err
	case old != nil && old.Partitioned:
		return errAdoptPartitioned, nil
	case old != nil && !replace:
		return errRestoreTaken, nil
	}
	h, err := tx.head(draft)
	if err != nil || !h.isDraft() || !isStreamDraftName(draft) || h.Fence != pieces {
		return errAdoptLacking, err
	}
	if refusal, err := tx.admitRestored(key, options, nil); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, tx.adoptStream(h, key, options, expireAtMS)
}

// adoptStream gives the draft h its name, which must be free, and its options.
func (tx *Tx) adoptStream(h *Head, key []byte, options *rdb.Stream, expireAtMS int64) error {
	h.Fence = options.Fence
	h.draft = false
	if err := tx.RenameAs(&h.Key, key, func() {}); err != nil {
		return err
	}
	tx.Modify(&h.Key)
	own, _ := parseRules(options.Policy) // restorable has checked it
	if err := tx.restorePolicy(h, own); err != nil {
		return err
	}
	if err := tx.compactBy(h, string(options.Compact)); err != nil {
		return err
	}
	if err := tx.SetDeadline(&h.Key, expireAtMS); err != nil {
		return err
	}
	return tx.wake(h, tx.NowMS) // its duties have rested
}
