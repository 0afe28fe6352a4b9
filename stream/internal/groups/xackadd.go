package groups

import (
	"fmt"
	"slices"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XACKADD key group consumer IDS numids id [id …] ADD out [IFLAST id] [FENCE n] * | id
// FIELDS numfields field value [field value …] [ADD …]: acknowledges entries and adds others in one step,
// and answers the IDs of the added ones. It changes nothing unless all named entries are pending for
// this consumer and all others can be added. So a consumer that has lost an entry to another one
// adds nothing for it.
var xackadd = keyspace.Command{
	Name: "xackadd", Arity: -14, Flags: command.Write | command.DenyOOM | command.MovableKeys,
	Tips:  []string{"nondeterministic_output"},
	Usage: "key group consumer IDS ids:(numids:int id...) output:(ADD out:key [IFLAST last-id] [FENCE fence:int] id_or_auto:(auto_id=*|id) FIELDS fields:(numfields:int data:(field value)...))...",
	Keys: command.Keys{
		First: 1, Last: 1, Step: 1, Find: ackAddKeys, Keyword: "ADD", KeywordFrom: 7, Access: "RW update; RW insert incomplete",
	},
	Categories: []string{"write", "stream", "slow"},
	Since:      command.OwnSince, Group: "stream",
	Summary:    "Takes entries off the pending list of a consumer and adds the results to other streams, all or nothing.",
	Complexity: "O(K+N) for K IDs and N bytes in the added entries.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseAckAdd(argv)
		return refusal
	},
	Work: keyspace.Work{Fixed: 50 + 2*(keyspace.PointDeletesOfCall+keyspace.PointDeleteMax) + 3*retention.RoomEntries, Word: 25},
	Run:  store.WithTx(runXAckAdd),
}

// The bounds of one XACKADD.
const (
	maxAckAddIDs     = 1000
	maxAckAddOutputs = 100
)

var (
	errAckAddMany     = resp.Err(fmt.Sprintf("ERR XACKADD takes at most %d IDs and %d outputs", maxAckAddIDs, maxAckAddOutputs))
	errNumFields      = resp.Err("ERR Number of fields must be a positive integer")
	errNumFieldsCount = resp.Err("ERR The `numfields` parameter must match the number of arguments")
)

// ackAddArgs holds the arguments of XACKADD after the consumer.
type ackAddArgs struct {
	ids     []streamid.ID
	outputs []output
}

// output is an entry that XACKADD adds.
type output struct {
	key   int // index of the stream's name in argv
	entry protocol.AddArgs
	to    *outputStream
	id    streamid.ID // under which it is added
}

// outputStream is a stream to which XACKADD adds entries. last and fence are those behind the outputs
// that were placed.
type outputStream struct {
	h     *store.Head // nil: it is missing
	last  streamid.ID
	fence uint64
	full  *resp.Value // the refusal of its policy; nil: there is room
}

func parseAckAdd(argv [][]byte) (a ackAddArgs, refusal *resp.Value) {
	if !command.IsWord(argv[4], "IDS") {
		return a, detail.Got(protocol.ErrIDsRequired, argv[4])
	}
	n, ok := command.ParseInt(argv[5])
	switch {
	case !ok || n < 1:
		return a, detail.Got(protocol.ErrNumIDs, argv[5])
	case n > int64(len(argv)-6):
		return a, &protocol.ErrNumIDsCount
	case n > maxAckAddIDs:
		return a, &errAckAddMany
	}
	i := 6 + int(n)
	if a.ids, refusal = protocol.ParseNamedIDs(argv[6:i]); refusal != nil {
		return a, refusal
	}
	for i < len(argv) {
		var o output
		if i, refusal = o.parse(argv, i); refusal != nil {
			return a, refusal
		}
		a.outputs = append(a.outputs, o)
	}
	switch {
	case len(a.outputs) == 0:
		return a, detail.Attach(command.ErrSyntax, "ADD is missing")
	case len(a.outputs) > maxAckAddOutputs:
		return a, &errAckAddMany
	}
	return a, nil
}

// parse reads the output that begins with the ADD at argv[i], and returns the index behind it.
func (o *output) parse(argv [][]byte, i int) (int, *resp.Value) {
	if !command.IsWord(argv[i], "ADD") {
		return i, detail.Expected(command.ErrSyntax, "ADD", argv[i])
	}
	o.key = i + 1
	i += 2
	for i < len(argv) {
		last, refusal := o.entry.Cond.Option(argv, i)
		if refusal == &protocol.ErrInvalidID { // in XADD, this refusal is also that of Redis
			refusal = detail.Got(protocol.ErrInvalidID, argv[i+1])
		}
		if refusal != nil {
			return i, refusal
		}
		if last < i {
			break
		}
		i = last + 1
	}
	if i+2 >= len(argv) {
		return i, detail.Attach(command.ErrSyntax, "ADD needs a key, an ID and FIELDS")
	}
	if !command.IsWord(argv[i+1], "FIELDS") {
		return i, detail.Attach(command.ErrSyntax, "expected an ID and FIELDS, got "+detail.Quote(argv[i])+" "+detail.Quote(argv[i+1]))
	}
	if !o.entry.ParseID(argv[i]) {
		return i, detail.Got(protocol.ErrInvalidID, argv[i])
	}
	if o.entry.ZeroID() {
		return i, &protocol.ErrAddZero
	}
	n, ok := command.ParseInt(argv[i+2])
	i += 3
	switch {
	case !ok || n < 1:
		return i, detail.Got(errNumFields, argv[i-1])
	case n > int64(len(argv)-i)/2:
		return i, &errNumFieldsCount
	case n > protocol.MaxEntryFields:
		return i, &protocol.ErrEntryFields
	}
	o.entry.Words = argv[i : i+2*int(n)]
	return i + 2*int(n), nil
}

// ackAddKeys returns the indexes of the keys of an XACKADD. The words are parsed for it, because a field
// may be called "add".
func ackAddKeys(argv [][]byte) []int {
	a, refusal := parseAckAdd(argv)
	if refusal != nil {
		return nil
	}
	keys := []int{1}
	for i := range a.outputs {
		keys = append(keys, a.outputs[i].key)
	}
	return keys
}

// AckAddHasCondition reports whether an output of an XACKADD has IFLAST or FENCE, also if the command is malformed.
func AckAddHasCondition(argv [][]byte) bool {
	a, refusal := parseAckAdd(argv)
	if refusal != nil {
		return slices.ContainsFunc(argv[4:], protocol.IsConditionWord)
	}
	return slices.ContainsFunc(a.outputs, func(o output) bool { return o.entry.Cond != protocol.AppendIf{} })
}

func runXAckAdd(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseAckAdd(argv)
	if refusal != nil {
		return *refusal, nil
	}
	// This comes first, because it may delete old entries, also of the stream at argv[1].
	if refusal, err := findOutputs(tx, argv, a.outputs); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	h, g, refusal, err := Existing(tx, argv[1], argv[2])
	if refusal == &keyspace.ErrWrongType {
		refusal = tx.NamingKey(refusal, argv[1])
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if refusal, err = checkOwner(tx, h, g, argv[3], a.ids); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if err := a.findRoom(tx, h, g); err != nil {
		return resp.Value{}, err
	}
	for i := range a.outputs {
		if refusal := a.outputs[i].place(tx); refusal != nil {
			return *refusal, nil
		}
	}
	err = retention.EachRising(a.ids, func(i int, again bool) error {
		if again {
			return nil
		}
		return acknowledge(tx, h, g, a.ids[i])
	})
	if err != nil {
		return resp.Value{}, err
	}
	added := make([]resp.Value, len(a.outputs))
	for i := range a.outputs {
		o := &a.outputs[i]
		if o.to.h, err = entries.Add(tx, o.to.h, argv[o.key], &o.entry, o.id); err != nil {
			return resp.Value{}, err
		}
		added[i] = tx.NewID(o.id)
	}
	return resp.Array(added...), nil
}

// findOutputs finds the streams of the outputs. It returns a refusal if one of the names holds another type.
func findOutputs(tx *store.Tx, argv [][]byte, outputs []output) (refusal *resp.Value, err error) {
	streams := make(map[string]*outputStream, len(outputs))
	for i := range outputs {
		o := &outputs[i]
		name := string(argv[o.key])
		if o.to = streams[name]; o.to != nil {
			continue
		}
		s := new(outputStream)
		if s.h, refusal, err = tx.NamedStream(argv[o.key]); err != nil || refusal != nil {
			return refusal, err
		}
		if s.h == nil {
			if refusal := tx.RefuseNewStream(argv[o.key]); refusal != nil {
				return refusal, nil
			}
		} else {
			s.last, s.fence = s.h.Last, s.h.Fence
			if s.h.Policy != nil {
				if s.full, err = retention.RefuseFull(tx, s.h); err != nil {
					return nil, err
				}
			}
		}
		o.to, streams[name] = s, s
	}
	return nil, nil
}

// findRoom takes back the refusals of full streams in which the command makes its own room. It acknowledges entries of h for g.
func (a *ackAddArgs) findRoom(tx *store.Tx, h *store.Head, g *store.Group) error {
	for _, o := range a.outputs {
		if o.to.full == nil {
			continue
		}
		var w retention.Writes
		for _, other := range a.outputs {
			if other.to == o.to {
				w.Entries = append(w.Entries, other.entry.Words)
			}
		}
		if o.to.h == h {
			w.Group, w.Acked = g, a.ids
		}
		if ok, err := retention.MakesRoom(tx, o.to.h, &w); err != nil || !ok {
			return err
		}
		o.to.full = nil
	}
	return nil
}

// checkOwner returns the refusal of the first of ids that is not pending for the consumer, or nil.
func checkOwner(tx *store.Tx, h *store.Head, g *store.Group, consumer []byte, ids []streamid.ID) (refusal *resp.Value, err error) {
	c, err := tx.Consumer(h, g, consumer)
	if err != nil {
		return nil, err
	}
	err = retention.EachRising(ids, func(i int, _ bool) error {
		if refusal != nil {
			return nil
		}
		p, ok, err := tx.GetPending(h, g, ids[i])
		if err == nil && (!ok || c == nil || p.CID != c.CID) {
			e := resp.Err(fmt.Sprintf("NOTPENDING Entry %v is not pending for consumer '%s'. The command was not done.", ids[i], keyspace.InText(consumer)))
			refusal = &e
		}
		return err
	})
	return refusal, err
}

// place finds the ID of the output, which comes behind those that were placed before. It returns a refusal if
// the entry cannot be added.
func (o *output) place(tx *store.Tx) (refusal *resp.Value) {
	s := o.to
	if refusal = entries.CheckCondition(&o.entry.Cond, s.fence, s.last); refusal != nil {
		return refusal
	}
	if s.full != nil {
		return s.full
	}
	if o.id, refusal = entries.PlaceEntry(&o.entry, tx, nil, s.last); refusal != nil {
		return refusal
	}
	s.last, s.fence = o.id, max(s.fence, o.entry.Cond.Fence)
	return nil
}
