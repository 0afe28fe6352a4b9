package streams

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A mirror copies the streams with some prefix from another cluster, with their IDs. Package mirror does the copying, and
// this family is its two ends in the state machine. The source keeps nothing for a mirror. It only answers reads that
// describe its streams (mirror_feed.go), and the mirror compares them with the same reads of the copy.
//
// The receiving end has two problems. Clients must not write to a copy, or it would differ from its source. And a write of
// the mirror may arrive twice, or late: after a change of leader, or after the copy was promoted for clients to use.
//
// So each shard stores the definitions of all mirrors, and Tx.RefuseMirrored refuses writes to their keys. The mirror
// sends ordinary commands, but begins each call with the guard _MIRRORED. The guard compares the mirror's epoch and the
// stream's last ID with those that the sender expects. If both match, it sets Tx.mirroring for the rest of the call.
// Otherwise the rest is not run. For example, a mirror with the epoch 77 has copied s up to 5-0:
//
//	call                                       result
//	XADD s * f v, from a client                refused with MIRRORED
//	_MIRRORED s 77 5-0 0, XADD s 6-0 f v       adds 6-0
//	the same call again                        nothing, because the last ID is now 6-0
//	_MIRROR m promoted                         the shard now takes writes of clients
//	_MIRRORED s 77 6-0 0, XADD s 7-0 f v       nothing, because the mirror no longer follows
//	XADD s * f v, from a client                adds an entry
//
// The code relies on these invariants:
//
//   - A stream never has both writers at once. The mirror's state is replicated with the shard, so one Raft record stops
//     the mirror and admits the clients.
//   - A copy takes all entries that its source has taken. With Tx.mirroring, XADD ignores the fence and FULL-BYTES.
//   - A copy does not change its entries or groups by itself. Of the tasks of _DUE, only uploads to the bucket and
//     Tx.reclaim run before the promotion; see Tx.allDuties.
//   - A copy has all the state of its source (dump_page.go, dump_install.go), but it outlives its deadline; see Tx.KeyRests.
//   - Head.Origin names the value that a stream was copied from. So a stream that the source has deleted and created
//     again is not taken for the old one.
//   - After a promotion, XFENCE gives numbers above all that the source can have given (entries_fence.go).
//
// mirror_partition.go adds what a partitioned stream needs. docs/design/moving-data.md gives the reasons for the design.

// Mirror says that the streams whose names begin with Prefix are copies from another cluster. Each shard stores
// all mirrors as JSON in a system key. Package mirror does the copying.
type Mirror struct {
	Name    string `json:"name"`
	Prefix  string `json:"prefix"`
	From    string `json:"from"`    // addresses of the source, with commas
	Cluster string `json:"cluster"` // its ID
	State   string `json:"state"`
	Epoch   uint64 `json:"epoch"` // the shard's time when the mirror was created
	// Tagged says that the names which begin with "{" and Prefix are copies too: {q:jobs}:dead belongs to q:jobs.
	Tagged bool `json:"tagged,omitempty"`
	// BehindMS is the time since which the shard has not caught up, so that its next leader knows the lag. It is
	// zero while the lag is small.
	BehindMS int64 `json:"behind_ms,omitempty"`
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
	return mirrorsName(m.Prefix, name) || m.Tagged && len(name) > 0 && name[0] == '{' && bytes.HasPrefix(name[1:], []byte(m.Prefix))
}

// The states of a mirror.
const (
	MirrorFollowing = "following" // only the mirror writes
	MirrorPaused    = "paused"    // nobody writes
	MirrorPromoted  = "promoted"  // only clients write, for good
	MirrorDropped   = "dropped"   // the same, and it is not stored
)

// Unmirrored begins the names of streams with entries that a mirror has set aside. No mirror has these names.
const Unmirrored = "unmirrored:"

const maxMirrors, maxMirrorWord = 16, 1024

// Origin tells of which stream another one is the copy. It is zero for a stream that no mirror has written, and again once
// its fence is above those of the original; see nextFence.
type Origin struct {
	Epoch  uint64 // of the mirror
	Number uint64 // Head.Number at the source
}

// _MIRROR name state [prefix from cluster [TAGGED]]: changes the state of a mirror. With the further words it creates the mirror, or gives it
// other addresses. It may be repeated.
//
// _MIRROR name BEHIND ms: sets Mirror.BehindMS.
var mirrorCmd = keyspace.Command{
	Command: command.Command{
		Name: "_mirror", Arity: -3, Flags: command.Write | command.Internal, Group: "server",
		Summary: "Creates or changes a mirror in one shard.",
	},
	Work: keyspace.Work{Fixed: keyspace.ValueWork.Fixed + 4*maxWokenAtPromotion},
	Run:  withTx(runMirror),
}

func runMirror(tx *Tx, argv [][]byte) (resp.Value, error) {
	m := Mirror{Name: string(argv[1]), State: string(argv[2]), Epoch: uint64(max(tx.PeakMS(), 1))}
	if tx.Level >= level.Three {
		if len(argv) == 4 && command.IsWord(argv[2], "BEHIND") {
			return tx.noteBehind(m.Name, argv[3])
		}
		if len(argv) == 7 && command.IsWord(argv[6], "TAGGED") {
			argv, m.Tagged = argv[:6], TagPrefix(string(argv[3])) != ""
		}
	}
	if len(argv) != 3 && len(argv) != 6 || !slices.Contains([]string{MirrorFollowing, MirrorPaused, MirrorPromoted, MirrorDropped}, m.State) ||
		slices.ContainsFunc(argv, func(w []byte) bool { return len(w) > maxMirrorWord || !utf8.Valid(w) }) {
		return command.ErrSyntax, nil
	}
	if len(argv) == 6 {
		m.Prefix, m.From, m.Cluster = string(argv[3]), string(argv[4]), string(argv[5])
	}
	all, err := withMirror(slices.Clone(tx.state.mirrors), m)
	if err != nil {
		return resp.Err("ERR " + err.Error()), nil
	}
	if i := tx.holdingMirror(m.Name); i >= 0 && !m.holds() && tx.Level >= level.Three {
		err = raiseFloors(tx.Batch, tx.FirstSlot, tx.PeakMS(), tx.state.mirrors[i].Prefixes()...)
		err = keyspace.FirstError(err, tx.wakeCopies())
	}
	return resp.OK, keyspace.FirstError(err, tx.setMirrors(all))
}

func (tx *Tx) setMirrors(all []Mirror) error {
	tx.state.mirrors = all
	b, err := json.Marshal(all)
	return keyspace.FirstError(err, tx.Batch.Set(kv.SystemKey(tx.FirstSlot, kv.SystemMirrors), b))
}

// holdingMirror returns the index of the mirror with a name, or -1 if there is none or it was promoted.
func (tx *Tx) holdingMirror(name string) int {
	return slices.IndexFunc(tx.state.mirrors, func(m Mirror) bool { return m.Name == name && m.holds() })
}

func (tx *Tx) noteBehind(name string, word []byte) (resp.Value, error) {
	ms, ok := command.ParseInt(word)
	i := tx.holdingMirror(name)
	if !ok || ms < 0 || i < 0 {
		return resp.Null(), nil
	}
	all := slices.Clone(tx.state.mirrors)
	all[i].BehindMS = ms
	return resp.OK, tx.setMirrors(all)
}

// withMirror returns all mirrors after a change. Without From, m only names a mirror and its new state.
func withMirror(all []Mirror, m Mirror) ([]Mirror, error) {
	var old Mirror
	if i := slices.IndexFunc(all, func(o Mirror) bool { return o.Name == m.Name }); i >= 0 {
		old = all[i]
		all = slices.Delete(all, i, i+1)
	}
	switch {
	case m.State == MirrorDropped:
		return all, nil
	case m.From == "" && !old.holds() && old.State != m.State:
		return nil, fmt.Errorf("there is no mirror %q, or it was promoted", m.Name)
	case m.From == "":
		old.State = m.State
		return append(all, old), nil
	case len(all) == maxMirrors:
		return nil, fmt.Errorf("a cluster has at most %d mirrors", maxMirrors)
	case !old.holds():
		m.Epoch = max(m.Epoch, old.Epoch+1)
	case old.Prefix != m.Prefix || old.Cluster != m.Cluster:
		return nil, fmt.Errorf("mirror %q has another prefix or another source", m.Name)
	default:
		m.Epoch, m.Tagged, m.BehindMS = old.Epoch, old.Tagged, old.BehindMS
	}
	for i, o := range all {
		if !o.holds() {
			continue
		}
		if overlap(o.Prefix, m.Prefix) {
			return nil, fmt.Errorf("mirror %q has some of these names", o.Name)
		}
		// A prefix that an operator has given comes before one that is implied.
		m.Tagged = m.Tagged && !overlap(TagPrefix(m.Prefix), o.Prefix)
		all[i].Tagged = o.Tagged && !overlap(TagPrefix(o.Prefix), m.Prefix)
	}
	return append(all, m), nil
}

func overlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// holds reports whether m keeps clients from writing.
func (m Mirror) holds() bool { return m.State == MirrorFollowing || m.State == MirrorPaused }

func mirrorsName(prefix string, name []byte) bool {
	return bytes.HasPrefix(name, []byte(prefix)) && !bytes.HasPrefix(name, []byte(Unmirrored))
}

// _MIRRORS: the mirrors of the shard, as JSON.
var mirrorsCmd = keyspace.Command{
	Command: command.Command{
		Name: "_mirrors", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Returns the mirrors of one shard.",
	},
	Run: withTx(func(tx *Tx, _ [][]byte) (resp.Value, error) { return jsonValue(loadMirrors(tx.KV, tx.FirstSlot)) }),
}

func loadMirrors(r kv.Reader, firstSlot uint16) (all []Mirror, err error) {
	b, ok, err := r.Get(kv.SystemKey(firstSlot, kv.SystemMirrors))
	if ok {
		err = json.Unmarshal(b, &all)
	}
	return all, err
}

// _MIRRORED key epoch last number: lets the other commands of its call write to a mirrored stream, which it creates if needed. It answers null, and they
// are not run, unless the mirror follows and the stream has this last ID. A number above 0 becomes the stream's origin.
var mirrored = keyspace.Command{
	Command: command.Command{
		Name: "_mirrored", Arity: 5, Flags: command.Write | command.Internal | command.Guard, Group: "server",
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Decides whether a write of a mirror is run.",
	},
	Work: keyspace.ValueWork,
	Run:  withTx(runMirrored),
}

func runMirrored(tx *Tx, argv [][]byte) (resp.Value, error) {
	if tx.state.Sys.Partitioned {
		if h, err := tx.loadHead(argv[1]); err != nil || h != nil && h.part != nil {
			return resp.Null(), err
		}
	}
	return tx.admitMirror(argv)
}

// admitMirror is _MIRRORED for any stream.
func (tx *Tx) admitMirror(argv [][]byte) (resp.Value, error) {
	epoch, _ := keyspace.ParseUnsigned(argv[2])
	last, _ := parseID(argv[3], 0)
	number, _ := keyspace.ParseUnsigned(argv[4])
	if m := tx.mirrorOf(argv[1]); m == nil || m.State != MirrorFollowing || m.Epoch != epoch {
		return resp.Null(), nil
	}
	h, refusal, err := tx.stream(argv[1])
	if h == nil && refusal == nil && err == nil && last.IsZero() {
		h, err = tx.createStream(argv[1])
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil || h.Last != last:
		return resp.Null(), nil
	case number != 0:
		h.setOrigin(Origin{epoch, number})
		tx.dirty(h)
	}
	tx.mirroring = true
	if tx.Level >= level.Three {
		err = tx.putOff(h)
	}
	return resp.OK, err
}

// putOff prepares h for entries of a mirror, to which the rules of h apply only after the promotion.
func (tx *Tx) putOff(h *Head) error {
	if p := h.policy; p != nil && len(p.ages.marks) > 2*ageParts { // no trim drops them meanwhile
		maxAgeMS, _ := p.maxAgeMS.get()
		ageMS, _, err := tx.apparentAge(int64(maxAgeMS))
		if err != nil {
			return err
		}
		p.ages.keep(tx.NowMS - ageMS)
		tx.dirty(h)
	}
	if h.compaction.field == "" {
		return nil
	}
	return tx.wake(h, tx.NowMS+mirroredPauseMS) // to compact the new entries then
}

// copying reports whether the call brings entries that a mirror must keep as they are, whatever rules their stream has here.
func (tx *Tx) copying() bool { return tx.mirroring && tx.Level >= level.Three }

// addedMS returns the time from which the age of a new entry counts. A copy is as old as its ID says, if that may be a time.
func (tx *Tx) addedMS(id ID) int64 {
	if tx.copying() && firstTimeMS <= id.MS && id.MS < uint64(tx.NowMS) {
		return int64(id.MS)
	}
	return tx.NowMS
}

// mirrorOf returns the mirror that keeps clients from writing to a name, or nil. Only a write may call it.
func (tx *Tx) mirrorOf(name []byte) *Mirror {
	if len(tx.state.mirrors) > 0 {
		name = tx.matchedName(name)
	}
	for i := range tx.state.mirrors {
		if m := &tx.state.mirrors[i]; m.holds() && m.Covers(name) {
			return m
		}
	}
	return nil
}

// mirrorOfKey is mirrorOf for a key of a command. An internal command may be about to create a partition, which then counts under its root's name already.
func (tx *Tx) mirrorOfKey(c *keyspace.Command, name []byte) *Mirror {
	root, p, ok := partition.ParseName(name)
	if ok && p != partition.OriginNumber && c.Is(command.Internal) && tx.Level >= level.Three {
		if h, err := tx.loadHead(name); err == nil && h == nil {
			name = root
		}
	}
	return tx.mirrorOf(name)
}

// matchedName returns the name that the prefixes of mirrors are compared with: that of the root for a partition. If the head
// cannot be read, it returns name; the command meets the same error.
func (tx *Tx) matchedName(name []byte) []byte {
	if hidden, _ := tx.Hidden(name); hidden {
		name, _, _ = partition.ParseName(name)
	}
	return name
}

var errFlushMirrored = resp.Err("MIRRORED some keys are written by a mirror; promote it first")

// RefuseMirrored returns the refusal of a command that would write to a name of a mirror, or nil.
func (tx *Tx) RefuseMirrored(c *keyspace.Command, argv [][]byte) *resp.Value {
	if tx.mirroring || !c.Is(command.Write) || c.Is(command.Guard) {
		return nil
	}
	switch c.Name {
	case "_xstep", "_xapply", "_xtake", "_xhanded", "_xearliest", "_xcleared", "_xtold", "_xcapped", "_xwant", "_xallow", "_xallowed": // an intent that has begun must end
		return nil
	}
	if c.Name == "xsched|cancel" && tx.Level >= level.Four { // the stream's own delayed entries may be in the mirror's way
		if h, _ := tx.loadHead(argv[2]); h == nil || !h.carried { // XSCHED meets the same error
			return nil
		}
	}
	if c.Group == keyspace.ScriptGroup { // the commands of a script come here one by one
		return nil
	}
	if c.Name == "_flush" && slices.ContainsFunc(tx.state.mirrors, Mirror.holds) {
		return &errFlushMirrored
	}
	for _, i := range c.KeyIndexes(argv) {
		m := tx.mirrorOfKey(c, argv[i])
		if m != nil && c.Name == "del" { // a value of another type is in the mirror's way
			if h, _ := tx.loadHead(argv[i]); h == nil || h.Type != keyspace.TypeStream { // DEL meets the same error
				continue
			}
		}
		if m != nil {
			return new(resp.Err(fmt.Sprintf("MIRRORED %.128q is written by mirror %q; promote it first", argv[i], m.Name)))
		}
	}
	return nil
}

// RefuseFlush returns the refusal of a FLUSHDB that would remove some keys, or nil. With all, it removes every key.
func (tx *Tx) RefuseFlush(names [][]byte, all bool) *resp.Value {
	mirrored := func(name []byte) bool { return tx.mirrorOf(name) != nil }
	if all && slices.ContainsFunc(tx.state.mirrors, Mirror.holds) || slices.ContainsFunc(names, mirrored) {
		return &errFlushMirrored
	}
	return nil
}
