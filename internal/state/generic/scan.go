package generic

import (
	"strconv"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]: answers some names, and the cursor
// for the next call, or 0 at the end. A whole scan answers every name that exists during all
// of it, and no name twice. One call looks at about COUNT names of one shard, the shard that
// the cursor belongs to. At the end of the shard the next cursor is the first place of the
// following slot, which belongs to another shard. A numbered database ends with its slot.
var scan = keyspace.Command{
	Command: command.Command{
		Name: "scan", Arity: -2, Flags: command.ReadOnly,
		Tips:  []string{"nondeterministic_output"},
		Usage: "cursor:int [MATCH pattern:pattern] [COUNT count:int] [TYPE type]",
		History: []string{
			"6.0.0 `TYPE` is new.",
		},
		Categories: []string{"keyspace", "read", "slow"},
		Since:      "2.8.0", Group: "generic",
		Summary:    "Lists key names step by step; a cursor leads from one call to the next.",
		Complexity: "O(COUNT) for each call, and O(N) for a whole scan of N keys.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := keyspace.ParseScan(argv)
			return refusal
		},
	},
	Run: RunScan,
}

// ScanSlot returns the slot in which a SCAN with this cursor continues. ok is false when
// there is no such slot, because the scan is over or the cursor is not valid.
func ScanSlot(cursor []byte) (slot uint16, ok bool) {
	n, ok := keyspace.ParseUnsigned(cursor)
	if !ok || keyspace.Place(n) >= keyspace.EndPlace {
		return 0, false
	}
	return keyspace.Place(n).Slot(), true
}

// ScanStart returns the cursor with which a scan of slot and the slots after it begins.
func ScanStart(slot uint16) []byte {
	return strconv.AppendUint(nil, uint64(slot)<<keyspace.HashBits, 10)
}

func RunScan(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := keyspace.ParseScan(argv)
	if refusal != nil {
		return *refusal, nil
	}
	var err error
	if a.Alive, err = tx.NoneExpired(); err != nil {
		return resp.Value{}, err
	}
	names := []resp.Value{}
	next := keyspace.AfterSlot(tx.LastSlot)
	if tx.DB != 0 {
		next = keyspace.EndPlace
	}
	var last keyspace.Place
	looked, passed, work := int64(0), 0, 0
	err = tx.EachKeyOfDatabase(a.From, func(p keyspace.Place, name []byte, own bool) (bool, error) {
		// Names that share a place are answered together, because no cursor lies between them.
		if (looked >= a.Count || passed >= keyspace.MaxScanCount || work >= keyspace.MaxScanWork) && p != last {
			next = p
			return false, nil
		}
		if last = p; !own {
			passed++
			return true, nil
		}
		looked++
		found, cost, err := wanted(tx, name, &a)
		if found {
			names = append(names, resp.BulkString(string(tx.DB.Name(name))))
		}
		work += cost
		return true, err
	})
	if err != nil {
		return resp.Value{}, err
	}
	if next >= keyspace.EndPlace {
		next = 0
	}
	return resp.Array(resp.BulkString(strconv.FormatUint(uint64(next), 10)), resp.Array(names...)), nil
}

// wanted reports whether an indexed name matches the pattern of a, is no partition, has not expired, and holds a value
// of the type of a. cost is the work of matching, plus the bytes of the name when it is wanted.
func wanted(tx *keyspace.Tx, name []byte, a *keyspace.ScanArgs) (ok bool, cost int, err error) {
	if a.Pattern != nil {
		if ok, cost, err = tx.Match(a.Pattern, tx.DB.Name(name)); err != nil || !ok {
			return false, cost, err
		}
	}
	if hidden, err := tx.Hidden(name); err != nil || hidden {
		return false, cost, err
	}
	if !a.Alive || a.Typ != nil {
		t, alive, err := tx.Life(name)
		if err != nil || !alive || a.Typ != nil && !command.IsWord(a.Typ, tx.Types.Of(t).Name) {
			return false, cost, err
		}
	}
	return true, cost + len(name), nil
}
