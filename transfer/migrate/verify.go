package migrate

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/streamid"
)

// ErrDiffers says that the source and the target do not have the same data.
var ErrDiffers = errors.New("the source and the cluster differ")

// The verdicts on a key.
const (
	equal       = "equal"
	retained    = "equal but for entries that XCFGSET or stream-policies has deleted"
	lacksRule   = LeftOut + lostRule
	different   = "different"
	missing     = "missing"
	extra       = "only in the cluster"
	notCompared = "not compared: " // and the reason
)

// verdict is the result of the comparison of a key.
type verdict struct {
	kind  string
	cause string // of a difference
}

var onlyAtSource = verdict{missing, "only the source has it"}

// maxMended bounds the keys that are copied again after a comparison, because their names are in memory.
const maxMended = 1_000_000

// Verify compares the keys of both sides with all their entries, and counts them by verdict.
// Keys that clients are writing may differ for a moment.
func (im *Import) Verify(source Redis) error {
	if im.AllDatabases {
		return im.eachDatabaseOf(source, false, (*Import).Verify)
	}
	parts, fromMillrace, err := im.splitByKeys(source)
	if err != nil {
		return err
	}
	return all(parts, func(part *Import) error {
		c := &comparer{Import: part, depth: deep, fromMillrace: fromMillrace}
		result, err := c.compare()
		im.merge(result.Counts()...)
		return err
	})
}

// comparer compares the keys of one master with those of the target, and copies them.
type comparer struct {
	*Import
	depth        depth
	fromMillrace bool // the source is Millrace, so its streams may have settings
	// leftOut has the keys of which copyKey had to leave out all or a part, with the kind of their Count.
	leftOut sync.Map
	excuse  bool // such a key is no difference
	// allTypes makes it a difference that a key has a type which Millrace lacks. Otherwise the key is not compared.
	allTypes bool
	// fieldsExpire says that the source has hashes with expiring fields, so that equal values do not make equal hashes.
	fieldsExpire bool

	postponed postponed
}

// comparison is the result of one pass over all keys.
type comparison struct {
	Tally
	mu      sync.Mutex
	differs error           // names the first difference; guarded by mu, as wrong is
	wrong   map[string]bool // up to maxMended keys that are missing or different
}

// note counts a verdict. With replace, keys that are only in the cluster are no difference.
func (r *comparison) note(v verdict, key string, replace bool) {
	r.Add(v.kind, key)
	r.mu.Lock()
	defer r.mu.Unlock()
	wrong := v.kind == missing || v.kind == different
	if r.wrong == nil {
		r.wrong = make(map[string]bool)
	}
	if wrong && len(r.wrong) < maxMended {
		r.wrong[key] = true
	}
	if r.differs == nil && (wrong || v.kind == extra && !replace) {
		r.differs = fmt.Errorf("%w: the key %v is %s: %s", ErrDiffers, admin.Text(key), v.kind, v.cause)
	}
}

// compare looks at all keys of both sides. The result is never nil.
func (c *comparer) compare() (*comparison, error) {
	result := new(comparison)
	err := c.source.eachKey(c.Match, oncePerKey(func(key string) error {
		c.Progress("comparing %v", admin.Text(key))
		v, err := c.compareKey(key)
		if err == nil {
			result.note(v, key, c.Replace)
		}
		return err
	}))
	if err != nil {
		return result, err
	}
	err = c.eachTargetKey(func(key string) error {
		there, err := c.source.do("EXISTS", key)
		if err != nil || there.Int > 0 {
			return err
		}
		here, err := readDeadline(c.target, key)
		if err == nil && !here.ending() {
			const cause = "a client has written it there, or its deletion at the source has not arrived; delete it, or accept it with --replace"
			result.note(verdict{extra, cause}, key, c.Replace)
		}
		return err
	})
	if err != nil {
		return result, err
	}
	return result, result.differs
}

// compareKey returns the verdict on a key.
func (c *comparer) compareKey(key string) (verdict, error) {
	there, err := readFacts(c.source.pool, key, c.depth)
	if err != nil {
		return verdict{}, keyError(key, err)
	}
	here, err := readFacts(c.target, key, c.depth)
	if err != nil {
		return verdict{}, keyError(key, err)
	}
	v := verdict{kind: equal}
	reason, leftOut := c.leftOut.Load(key)
	switch typ := typeNamed(there.kind); {
	case there.ending() && here.ending(): // it may have expired between any two questions
	case typ != nil && typ.hasSettings && here.kind == there.kind:
		if v, err = c.compareWithSettings(key, there, here); vanished(err) {
			v, err = verdict{different, "a client has deleted it meanwhile"}, nil
		}
	case here.agrees(there):
		v, err = c.compareFieldTimes(key, there)
	case here.kind != "none":
		v = verdict{different, here.difference(there)}
	case typ == nil && c.allTypes:
		v = verdict{missing, fmt.Sprintf("Millrace lacks its type, %s; --allow-left-out goes on without it", there.kind)}
	case typ == nil:
		v.kind = notCompared + there.kind
	case leftOut && c.excuse:
		v.kind = notCompared + "left out"
	case leftOut:
		v = verdict{missing, fmt.Sprintf("%s; --allow-left-out goes on without it", reason)}
	case typ.hasSettings:
		v, err = c.compareMissingStream(key)
	default:
		v = onlyAtSource
	}
	return v, keyError(key, err)
}

// mend calls compare. If keys differ, it copies them again, and calls compare once more.
func (c *comparer) mend(compare func() (*comparison, error)) (*comparison, error) {
	result, err := compare()
	if !errors.Is(err, ErrDiffers) || len(result.wrong) == 0 {
		return result, err
	}
	c.Log.Info("keys differ, and are copied again", "keys", len(result.wrong), "example", err)
	var g errgroup.Group
	g.SetLimit(connections)
	for key := range result.wrong {
		g.Go(func() error { return c.mendKey(key) })
	}
	if err := g.Wait(); err != nil {
		return result, err
	}
	if err := c.copyPostponed(); err != nil {
		return result, err
	}
	return compare()
}

// mendKey copies a key again. It deletes the old value only if the source has none, or has one that is left out.
func (c *comparer) mendKey(key string) error {
	if copied, err := c.copyKey(key); copied || err != nil {
		return err
	}
	if _, leftOut := c.leftOut.Load(key); !leftOut {
		if there, err := c.source.do("EXISTS", key); err != nil || there.Int > 0 {
			return keyError(key, err)
		}
	}
	if err := c.checkReplaceable(key); err != nil {
		return keyError(key, err)
	}
	return c.drop(key)
}

// depth says how much of a stream is compared. Values of other types are always compared whole.
type depth int

const (
	shallow depth = iota // length, counters, first and last entry; positions and numbers of pending entries of the groups
	deep                 // also all entries, and the owners of all pending entries
	exact                // also the counts of deliveries, of which Redis does not send all to its replicas
)

// ttlSlackMS is by how much two deadlines may differ, because the servers are asked one after the other.
const ttlSlackMS = 1000

// facts describe a key on one side.
type facts struct {
	kind       string      // as TYPE names it
	expireAtMS int64       // 0: never
	tookMS     int64       // to ask for the deadline
	added      string      // number of entries ever added to a stream; empty before Redis 7.0
	maxDeleted streamid.ID // greatest deleted ID of a stream; zero before Redis 7.0
	length     int64       // of a stream
	positions  uint64      // sum of the hashes of the last ID of a stream, and of the names and last IDs of its groups
	sum        uint64      // of the hashes of all other parts, so that their order does not matter
	sumDiffers string      // describes a difference of sum; empty: a general text
}

// agrees reports whether the target's key, f, equals that of the source.
func (f *facts) agrees(source *facts) bool { return f.difference(source) == "" }

// difference says in which way the target's key, f, differs from that of the source. It is empty if they are equal.
//
// A source without a greatest deleted ID agrees with any. Its stream may have lost entries before an upgrade to Redis 7.0.
// If one of these is pending, the load deletes a stand-in for it, and no command sets that ID back to zero.
func (f *facts) difference(source *facts) string {
	switch other := f.differenceBesideEntries(source); {
	case f.kind == source.kind && f.length != source.length:
		return fmt.Sprintf("it has %s, and %s at the source", admin.Counted(f.length, "entry"), admin.Number(source.length))
	case other != "":
		return other
	case f.sum != source.sum:
		return cmp.Or(f.sumDiffers, "its value differs")
	case f.maxDeleted != source.maxDeleted && source.maxDeleted != streamid.ID{}:
		return fmt.Sprintf("its greatest deleted ID is %v, and %v at the source", f.maxDeleted, source.maxDeleted)
	}
	return ""
}

// differenceBesideEntries is difference for the facts that no deletion of entries changes.
func (f *facts) differenceBesideEntries(source *facts) string {
	apartMS := max(f.expireAtMS-source.expireAtMS, source.expireAtMS-f.expireAtMS)
	switch {
	case f.kind != source.kind:
		return fmt.Sprintf("its type is %s, and %s at the source", f.kind, source.kind)
	case (f.expireAtMS == 0) != (source.expireAtMS == 0):
		return "it has a time to live on one side only"
	case apartMS > ttlSlackMS+f.tookMS+source.tookMS:
		return fmt.Sprintf("its times to live are %s apart; if that stays so, compare the clocks of this machine and the cluster", admin.Age(apartMS))
	case f.positions != source.positions:
		return "its last ID, its groups or their positions differ"
	case f.added != source.added && source.added != "":
		return fmt.Sprintf("its entries-added is %s, and %s at the source", f.added, source.added)
	}
	return ""
}

// ending reports whether the key is gone, or will be before its deadline could be told from the present.
func (f *facts) ending() bool {
	return f.kind == "none" || f.expireAtMS != 0 && f.expireAtMS < time.Now().UnixMilli()+ttlSlackMS
}

// note adds a part, which consists of some replies.
func (f *facts) note(replies ...resp.Value) { f.sum += hashReplies(0, replies) }

// hashReplies chains the hashes of replies, so that "ab", "c" differs from "a", "bc".
func hashReplies(hash uint64, replies []resp.Value) uint64 {
	for _, v := range replies {
		var head [16]byte
		binary.LittleEndian.PutUint64(head[:], uint64(v.Int))
		binary.LittleEndian.PutUint64(head[8:], uint64(len(v.Elems)))
		hash = xxh3.HashSeed(v.Str, xxh3.HashSeed(head[:], hash))
		hash = hashReplies(hash, v.Elems)
	}
	return hash
}

// describe returns the type of a key, and its deadline by the local clock, or 0.
func (p *pool) describe(key string) (kind string, expireAtMS int64, err error) {
	replies, err := p.doAll([]string{"TYPE", key}, []string{"PTTL", key})
	if err != nil {
		return "", 0, err
	}
	switch ttlMS := replies[1].Int; {
	case ttlMS >= 0:
		expireAtMS = time.Now().UnixMilli() + ttlMS
	case ttlMS == -2: // it has expired since TYPE, and must not pass for a key without a deadline
		return "none", 0, nil
	}
	return admin.Plain(replies[0]), expireAtMS, nil
}

// readDeadline returns the facts about the type and the deadline of a key.
func readDeadline(server *pool, key string) (f *facts, err error) {
	f = new(facts)
	began := time.Now()
	f.kind, f.expireAtMS, err = server.describe(key)
	f.tookMS = time.Since(began).Milliseconds()
	return f, err
}

func readFacts(server *pool, key string, d depth) (*facts, error) {
	f, err := readDeadline(server, key)
	if typ := typeNamed(f.kind); typ != nil {
		err = typ.readFacts(f, server, key, d)
	}
	if vanished(err) {
		return &facts{kind: "none"}, nil
	}
	return f, err
}
