package generic

import (
	"bytes"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]: answers some keys, and the cursor
// for the next call, or 0 at the end. A whole scan answers every key that exists during all
// of it, and no key twice. One call looks at about COUNT keys of one shard, the shard that
// the cursor belongs to. At the end of the shard the next cursor is the first place of the
// following slot, which belongs to another shard. A numbered database ends with its slot.
var scan = keyspace.Command{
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

// RunScan runs SCAN.
func RunScan(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := keyspace.ParseScan(argv)
	if refusal != nil {
		return *refusal, nil
	}
	var err error
	if a.Alive, err = tx.NoneExpired(); err != nil {
		return resp.Value{}, err
	}
	keys := []resp.Value{}
	next := keyspace.AfterSlot(tx.LastSlot)
	if tx.DB != 0 {
		next = keyspace.EndPlace
	}
	var last keyspace.Place
	looked, passed, work := int64(0), 0, 0
	err = tx.EachKeyOfDatabase(a.From, func(p keyspace.Place, key []byte, own bool) (bool, error) {
		// Keys that share a place are answered together, because no cursor lies between them.
		if (looked >= a.Count || passed >= keyspace.MaxScanCount || work >= keyspace.MaxScanWork) && p != last {
			next = p
			return false, nil
		}
		if last = p; !own {
			passed++
			return true, nil
		}
		looked++
		found, cost, err := wanted(tx, key, &a)
		if found {
			keys = append(keys, resp.BulkString(string(tx.DB.Name(key))))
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
	return resp.Array(resp.BulkString(strconv.FormatUint(uint64(next), 10)), resp.Array(keys...)), nil
}

// lifeCost is the number of units for reading the type and the deadline of a key.
const lifeCost = 4

// wanted reports whether an indexed key matches the pattern of a, is no partition, has not expired, and holds a value
// of the type of a. cost is the work of matching, plus the bytes of the key when it is wanted.
func wanted(tx *keyspace.Tx, key []byte, a *keyspace.ScanArgs) (ok bool, cost int, err error) {
	if a.Pattern != nil {
		if ok, cost, err = tx.Match(a.Pattern, tx.DB.Name(key)); err != nil || !ok {
			return false, cost, err
		}
	}
	if hidden, err := tx.Hidden(key); err != nil || hidden {
		return false, cost, err
	}
	if !a.Alive || a.Typ != nil {
		if tx.Level >= level.KeySearchesPayPerKey {
			tx.Spend(lifeCost) // the walk checks the sum
		}
		t, alive, err := tx.Life(key)
		if err != nil || !alive || a.Typ != nil && !command.IsWord(a.Typ, tx.Types.Of(t).Name) {
			return false, cost, err
		}
	}
	return true, cost + len(key), nil
}

// The commands below ask a shard about all of its keys, or about those of one slot.
// Only the router sends them, to answer RANDOMKEY, DBSIZE, INFO and subcommands of CLUSTER.

// _RANDOMKEY random: answers the key of the shard that random chooses, or null when the
// shard has none. random is 64 random bits in decimal. They come from the router, because
// the state machine sees no randomness.
var randomKey = keyspace.Command{
	Name: "_randomkey", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "generic",
	Summary: "Answers a key name of one shard, chosen by a number.",
	Run:     runRandomKey,
}

const (
	// randomWindow is the number of keys, next to each other in the index, among which
	// one is chosen. A window of one would prefer a key after a wide gap in the index,
	// because most random places fall into wide gaps. Larger windows even that out, and
	// give all keys of a small shard the same chance.
	randomWindow = 16
	// maxRandomVisits bounds the keys that are looked at. Expired keys count for it, but
	// not for the window.
	maxRandomVisits = 1024
	// maxRandomHidden bounds the partitions that are passed meanwhile. There may be 256 of them for each key.
	maxRandomHidden = 16_384
)

func runRandomKey(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	random, err := strconv.ParseUint(string(argv[1]), 10, 64)
	if err != nil {
		return command.ErrNotInteger, nil
	}
	// The low part of the number chooses the slot, the middle part the key in the window,
	// and the high part the hash at which the window starts.
	firstSlot, lastSlot := tx.DatabaseSlots()
	slots := uint64(lastSlot-firstSlot) + 1
	first, err := firstKey(tx, keyspace.Place(firstSlot+uint16(random%slots))<<keyspace.HashBits)
	if err != nil || first == keyspace.EndPlace {
		return resp.Null(), err
	}
	start := keyspace.Place(first.Slot())<<keyspace.HashBits | keyspace.Place(random>>(64-keyspace.HashBits))
	var w keyWindow
	err = w.fill(tx, start, keyspace.EndPlace)
	if err == nil { // continue at the first key of the shard, as on a ring
		err = w.fill(tx, 0, start)
	}
	if err != nil || len(w.keys) == 0 {
		return resp.Null(), err
	}
	return resp.Bulk(tx.DB.Name(w.keys[random/slots%uint64(len(w.keys))])), nil
}

// keyWindow collects the keys among which _RANDOMKEY chooses.
type keyWindow struct {
	keys           [][]byte
	looked, hidden int
}

func (w *keyWindow) full() bool {
	return len(w.keys) >= randomWindow || w.looked >= maxRandomVisits || w.hidden >= maxRandomHidden || w.hidden >= maxRandomVisits && len(w.keys) > 0
}

// fill adds the keys from one place up to another. It leaves a slot after maxRandomVisits keys of another database.
func (w *keyWindow) fill(tx *keyspace.Tx, from, to keyspace.Place) (err error) {
	for err == nil && from < to && !w.full() {
		start, passed := from, 0
		from = to
		err = tx.EachKeyOfDatabase(start, func(p keyspace.Place, key []byte, own bool) (bool, error) {
			switch {
			case p >= to:
				return false, nil
			case own:
				err := w.add(tx, key)
				return !w.full(), err
			case passed == maxRandomVisits:
				from = keyspace.AfterSlot(p.Slot())
				return false, nil
			}
			passed++
			return true, nil
		})
	}
	return err
}

func (w *keyWindow) add(tx *keyspace.Tx, key []byte) error {
	if hidden, err := tx.Hidden(key); err != nil || hidden {
		w.hidden++
		return err
	}
	w.looked++
	_, alive, err := tx.Life(key)
	if alive {
		w.keys = append(w.keys, bytes.Clone(key))
	}
	return err
}

// firstKey returns the place of the first key at from or after it. When there is none, it
// returns the place of the shard's first key, or keyspace.EndPlace when the shard has no key.
func firstKey(tx *keyspace.Tx, from keyspace.Place) (keyspace.Place, error) {
	at := keyspace.EndPlace
	note := func(p keyspace.Place, _ []byte) (bool, error) {
		at = p
		return false, nil
	}
	err := tx.EachKey(from, note)
	if err == nil && at == keyspace.EndPlace {
		err = tx.EachKey(0, note)
	}
	return at, err
}

// _SLOTNAMES slot cursor max: answers the next cursor and about max keys of a slot, from
// cursor on, expired keys included and partitions left out. The cursor is 0 in the first call, and 0 is answered at
// the end.
var slotNames = keyspace.Command{
	Name: "_slotnames", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "cluster",
	Summary: "Answers key names of one slot.",
	Run:     runSlotNames,
}

// _SLOTCOUNT slot cursor max: answers the next cursor and the number of keys that
// _SLOTNAMES would answer.
var slotCount = keyspace.Command{
	Name: "_slotcount", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "cluster",
	Summary: "Counts key names of one slot.",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		n := int64(0)
		next, err := slotStep(tx, argv, func([]byte) { n++ })
		return resp.Array(next, resp.Int(n)), err
	},
}

// MaxSlotStep bounds the max of _SLOTNAMES and _SLOTCOUNT.
const MaxSlotStep = 10_000

// runSlotNames runs _SLOTNAMES.
func runSlotNames(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	keys := []resp.Value{}
	next, err := slotStep(tx, argv, func(key []byte) { keys = append(keys, resp.BulkString(string(key))) })
	return resp.Array(next, resp.Array(keys...)), err
}

// slotStep calls f on the keys of one step of _SLOTNAMES and returns the next cursor. Keys
// that share a place are in one step, because no cursor lies between them.
func slotStep(tx *keyspace.Tx, argv [][]byte, f func(key []byte)) (next resp.Value, err error) {
	slot, _ := command.ParseInt(argv[1])
	cursor, _ := command.ParseInt(argv[2])
	limit, _ := command.ParseInt(argv[3])
	from := max(keyspace.Place(slot)<<keyspace.HashBits, keyspace.Place(cursor))
	left, work := min(limit, MaxSlotStep), 0
	var end, last keyspace.Place
	err = tx.EachKey(from, func(p keyspace.Place, key []byte) (bool, error) {
		switch {
		case p.Slot() != uint16(slot):
			return false, nil
		case (left <= 0 || work >= keyspace.MaxScanWork) && p != last:
			end = p
			return false, nil
		}
		last = p
		left--
		work += len(key)
		hidden, err := tx.Hidden(key)
		if err == nil && !hidden {
			f(key)
		}
		return true, err
	})
	return resp.BulkString(strconv.FormatUint(uint64(end), 10)), err
}

// DBSize is _DBSIZE, which answers the number of keys that the command's database has in the shard.
var DBSize = keyspace.Command{
	Name: "_dbsize", Arity: 1, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "server",
	Summary: "Returns the number of keys of one shard.",
	Run: func(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
		n, err := tx.KeyCount()
		return resp.Int(int64(n)), err
	},
}

// _KEYSPACE: the number of keys of the shard in database 0, and the number of those with a deadline. The same two
// numbers follow for the other databases, up to the last one that has keys here. [keyspace.KeyCounts.Add] reads the answer.
var keyspaceCmd = keyspace.Command{
	Name: "_keyspace", Arity: 1, Flags: command.ReadOnly | command.Fast | command.Internal, Group: "server",
	Summary: "Returns the numbers of keys and of keys with an expiration time of one shard.",
	Run: func(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
		counts, err := tx.KeyCounts()
		var out []resp.Value
		end := 2
		for _, c := range counts {
			if out = append(out, resp.Int(int64(c.Keys)), resp.Int(int64(c.Expires))); c.Keys > 0 {
				end = len(out)
			}
		}
		return resp.Array(out[:end]...), err
	},
}
