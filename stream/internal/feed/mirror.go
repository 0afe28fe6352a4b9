package feed

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"millrace/internal/base/level"
	"millrace/internal/base/pinned"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// _MIRROR name state [prefix from cluster [TAGGED]]: changes the state of a mirror. With the further words it creates the mirror,
// or gives it other addresses. It may be repeated. The state "promoted" leads to promotion.go.
//
// _MIRROR name BEHIND ms: sets protocol.Mirror.BehindMS.
//
// _MIRROR name COPIED: sets protocol.Mirror.Copied.
//
// _MIRROR name RENEW epoch: gives the mirror a new epoch, as if it were created again, but never admits clients.
var mirrorCmd = keyspace.Command{
	Name: "_mirror", Arity: -3, Flags: command.Write | command.Internal, Group: "server",
	Summary: "Creates or changes a mirror in one shard.",
	Work:    keyspace.Work{Fixed: keyspace.ValueWork.Fixed + 4*maxWokenAtPromotion},
	Run:     store.WithTx(runMirror),
}

func runMirror(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	m := protocol.Mirror{Name: string(argv[1]), State: string(argv[2]), Epoch: uint64(max(tx.PeakMS(), 1))}
	if tx.Level >= level.MirrorTagsAndLag {
		if len(argv) == 4 && command.IsWord(argv[2], "BEHIND") {
			return noteBehind(tx, m.Name, argv[3])
		}
		if len(argv) == 7 && command.IsWord(argv[6], "TAGGED") {
			argv, m.Tagged = argv[:6], protocol.TagPrefix(string(argv[3])) != ""
		}
	}
	confirmsCopy := len(argv) == 3 && command.IsWord(argv[2], "COPIED")
	if confirmsCopy && tx.Level >= level.FailbacksConfirmCopies {
		return noteCopied(tx, m.Name)
	}
	renews := len(argv) == 4 && command.IsWord(argv[2], "RENEW")
	if renews && tx.Level >= level.MirrorsStartOver {
		return renew(tx, m.Name, argv[3])
	}
	drains := m.State == protocol.MirrorDraining && len(argv) == 3 && tx.Level >= level.FailbacksDrain
	knownState := drains || slices.Contains([]string{protocol.MirrorFollowing, protocol.MirrorPaused, protocol.MirrorPromoted, protocol.MirrorDropped}, m.State)
	rightArity := len(argv) == 3 || len(argv) == 6
	badWord := slices.ContainsFunc(argv, func(w []byte) bool { return len(w) > protocol.MaxMirrorWord || !utf8.Valid(w) })
	if !rightArity || !knownState || badWord {
		return command.ErrSyntax, nil
	}
	if len(argv) == 6 {
		m.Prefix, m.From, m.Cluster = string(argv[3]), string(argv[4]), string(argv[5])
	}
	all, err := withMirror(slices.Clone(tx.State.Mirrors), m)
	if err != nil {
		return resp.Err("ERR " + pinned.Escape(err.Error())), nil
	}
	if i := holdingMirror(tx, m.Name); i >= 0 && !m.Holds() && !drains {
		return resp.OK, promote(tx, &tx.State.Mirrors[i], all)
	}
	return resp.OK, setMirrors(tx, all)
}

// withMirror returns all mirrors after a change. Without From, m only names a mirror and its new state.
func withMirror(all []protocol.Mirror, m protocol.Mirror) ([]protocol.Mirror, error) {
	var old protocol.Mirror
	if i := slices.IndexFunc(all, func(o protocol.Mirror) bool { return o.Name == m.Name }); i >= 0 {
		old = all[i]
		all = slices.Delete(all, i, i+1)
	}
	wasPromoted := old.State == protocol.MirrorPromoted || old.State == protocol.MirrorDraining
	drains := m.State == protocol.MirrorDraining
	switch {
	case m.State == protocol.MirrorDropped:
		return all, nil
	case drains && old.State == protocol.MirrorPaused: // an interrupted failback has got further in this shard
		return append(all, old), nil
	case drains && !wasPromoted:
		return nil, fmt.Errorf("there is no promoted mirror %q", m.Name)
	case m.From == "" && wasPromoted && !m.Holds():
		old.State = m.State
		return append(all, old), nil
	case m.From == "" && !old.Holds():
		return nil, fmt.Errorf("there is no mirror %q, or it was promoted", m.Name)
	case m.From == "":
		old.State = m.State
		return append(all, old), nil
	case len(all) == protocol.MaxMirrors:
		return nil, fmt.Errorf("a cluster has at most %d mirrors", protocol.MaxMirrors)
	case !old.Holds():
		m.Epoch = max(m.Epoch, old.Epoch+1)
	case old.Prefix != m.Prefix || old.Cluster != m.Cluster:
		return nil, fmt.Errorf("mirror %q has another prefix or another source", m.Name)
	default:
		m.Epoch, m.Tagged, m.BehindMS = old.Epoch, old.Tagged, old.BehindMS
	}
	for i, o := range all {
		if !o.Holds() {
			continue
		}
		if overlap(o.Prefix, m.Prefix) {
			return nil, fmt.Errorf("mirror %q has some of these names", o.Name)
		}
		// A prefix that an operator has given comes before one that is implied.
		m.Tagged = m.Tagged && !overlap(protocol.TagPrefix(m.Prefix), o.Prefix)
		all[i].Tagged = o.Tagged && !overlap(protocol.TagPrefix(o.Prefix), m.Prefix)
	}
	return append(all, m), nil
}

func overlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// holdingMirror returns the index of the mirror with a name, or -1 if there is none or it was promoted.
func holdingMirror(tx *store.Tx, name string) int {
	return slices.IndexFunc(tx.State.Mirrors, func(m protocol.Mirror) bool { return m.Name == name && m.Holds() })
}

// noteBehind runs _MIRROR BEHIND. It answers null if the mirror is missing or promoted, or if word is no duration.
func noteBehind(tx *store.Tx, name string, word []byte) (resp.Value, error) {
	ms, ok := command.ParseInt(word)
	i := holdingMirror(tx, name)
	if !ok || ms < 0 || i < 0 {
		return resp.Null(), nil
	}
	all := slices.Clone(tx.State.Mirrors)
	all[i].BehindMS = ms
	return resp.OK, setMirrors(tx, all)
}

// renew runs _MIRROR RENEW. It answers null unless the mirror follows and has the epoch in word, so that a late call does nothing.
func renew(tx *store.Tx, name string, word []byte) (resp.Value, error) {
	epoch, _ := keyspace.ParseUnsigned(word)
	i := slices.IndexFunc(tx.State.Mirrors, func(m protocol.Mirror) bool {
		return m.Name == name && m.State == protocol.MirrorFollowing && m.Epoch == epoch
	})
	if i < 0 {
		return resp.Null(), nil
	}
	all := slices.Clone(tx.State.Mirrors)
	all[i].Epoch, all[i].Copied = max(uint64(tx.PeakMS()), epoch+1), false
	return resp.OK, setMirrors(tx, all)
}

var errNotPaused = resp.Err("ERR there is no paused mirror with this name")

// noteCopied runs _MIRROR COPIED. The note ends with the next CREATE, so it never outlasts the writes of clients.
func noteCopied(tx *store.Tx, name string) (resp.Value, error) {
	i := holdingMirror(tx, name)
	if i < 0 || tx.State.Mirrors[i].State != protocol.MirrorPaused {
		return errNotPaused, nil
	}
	all := slices.Clone(tx.State.Mirrors)
	all[i].Copied = true
	return resp.OK, setMirrors(tx, all)
}

// setMirrors stores the list of the shard's mirrors.
func setMirrors(tx *store.Tx, all []protocol.Mirror) error {
	tx.State.Mirrors = all
	b, err := json.Marshal(all)
	return keyspace.FirstError(err, tx.Batch.Set(kv.SystemKey(tx.FirstSlot, kv.SystemMirrors), b))
}

// _MIRRORS: the mirrors of the shard, as JSON.
var mirrorsCmd = keyspace.Command{
	Name: "_mirrors", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Returns the mirrors of one shard.",
	Run: store.WithTx(func(tx *store.Tx, _ [][]byte) (resp.Value, error) {
		return jsonValue(store.LoadMirrors(tx.KV, tx.FirstSlot))
	}),
}

// PauseMirrors pauses the mirrors of a shard that follow their source, and returns the names of all that are paused then.
// A mirror that drains becomes promoted, because its failback does not go on in a restored cluster. It is for a state that no node uses.
func PauseMirrors(b kv.Batch, firstSlot uint16) (paused []string, err error) {
	all, err := store.LoadMirrors(b, firstSlot)
	if err != nil {
		return nil, err
	}
	before := slices.Clone(all)
	for i, m := range all {
		switch {
		case m.Holds():
			all[i].State = protocol.MirrorPaused
			paused = append(paused, m.Name)
		case m.State == protocol.MirrorDraining:
			all[i].State = protocol.MirrorPromoted
		}
	}
	if len(paused) == 0 && slices.Equal(all, before) {
		return nil, nil
	}
	stored, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	return paused, b.Set(kv.SystemKey(firstSlot, kv.SystemMirrors), stored)
}
