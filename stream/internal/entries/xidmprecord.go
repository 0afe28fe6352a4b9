package entries

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XIDMPRECORD key pid iid id: records the idempotent ID of an existing entry, as if XADD had
// added the entry with it.
var xidmprecord = keyspace.Command{
	Name: "xidmprecord", Arity: 5, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key pid iid stream-id",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "stream", "fast"},
	Since:      "8.6.2", Group: "stream",
	Summary:    "Ties an idempotent ID to an entry that exists.",
	Complexity: "O(1)",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseRecord(argv)
		return refusal
	},
	Work: keyspace.Work{Fixed: 200},
	Run:  store.WithTx(runXIDMPRecord),
}

// Refusals of XIDMPRECORD.
var (
	errRecordNoPID  = resp.Err("ERR producer ID must be non-empty")
	errRecordNoIID  = resp.Err("ERR idempotent ID must be non-empty")
	errRecordNone   = resp.Err("ERR No such message in stream")
	errRecordExists = resp.Err("ERR IID already exists for this producer with a different stream ID")
)

func parseRecord(argv [][]byte) (streamid.ID, *resp.Value) {
	id, ok := protocol.ParseID(argv[4], 0)
	switch {
	case !ok:
		return streamid.ID{}, &protocol.ErrInvalidID
	case len(argv[2]) == 0:
		return streamid.ID{}, &errRecordNoPID
	case len(argv[3]) == 0:
		return streamid.ID{}, &errRecordNoIID
	}
	return id, nil
}

func runXIDMPRecord(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	id, refusal := parseRecord(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	if _, ok, err := tx.GetEntry(h, id); err != nil || !ok {
		return errRecordNone, err
	}
	known, ok, err := findIID(tx, h, argv[2], argv[3])
	switch {
	case err != nil:
		return resp.Value{}, err
	case ok && known.ID == id:
		return resp.OK, nil
	case ok:
		return errRecordExists, nil
	}
	return resp.OK, rememberIID(tx, h, argv[2], argv[3], id)
}
