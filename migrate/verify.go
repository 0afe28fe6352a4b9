package migrate

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
)

// ErrDiffers says that the source and the target do not have the same data.
var ErrDiffers = errors.New("the source and the cluster differ")

// The verdicts on a key.
const (
	equal       = "equal"
	retained    = "equal but for entries that XCFGSET or stream-policies has deleted"
	lacksRule   = LeftOut + "a stream's retention from the stream-policies of the source"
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

// maxMended bounds the keys that are copied again after a comparison, because their names are in memory.
const maxMended = 1_000_000

// Verify compares the keys of both sides with all their entries, and counts them by verdict.
// Keys that clients are writing may differ for a moment.
func (im *Import) Verify(source Redis) error {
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
	switch {
	case there.ending() && here.ending(): // it may have expired between any two questions
	case here.kind == "stream" && there.kind == "stream":
		if v, err = c.compareStream(key, there, here); vanished(err) {
			v, err = verdict{different, "a client has deleted it meanwhile"}, nil
		}
	case here.agrees(there):
	case here.kind != "none":
		v = verdict{different, here.difference(there)}
	case !hasType(there.kind):
		v.kind = notCompared + there.kind
	case leftOut && c.excuse:
		v.kind = notCompared + "left out"
	case leftOut:
		v = verdict{missing, fmt.Sprintf("%s; --allow-left-out goes on without it", reason)}
	default:
		v = verdict{missing, "only the source has it"}
	}
	return v, keyError(key, err)
}

// compareStream returns the verdict on a key that is a stream on both sides.
func (c *comparer) compareStream(key string, there, here *facts) (verdict, error) {
	if here.agrees(there) && !c.fromMillrace {
		return verdict{kind: equal}, nil
	}
	s, err := readSettings(c.target, key)
	if err != nil {
		return verdict{}, err
	}
	v := verdict{kind: equal}
	if cause := here.difference(there); cause != "" {
		explained := false
		if here.differenceBesideEntries(there) == "" {
			explained, err = c.retains(key, s)
		}
		if rules := s.rules(); rules != "" {
			cause += "; in the cluster it has " + rules
		}
		if s.number("scheduled") > 0 {
			cause += "; each side adds its delayed and repeating entries by itself"
		}
		if s.number("expiring") > 0 {
			cause += "; each side deletes its expired entries by itself"
		}
		if !explained {
			return verdict{different, cause}, err
		}
		v.kind = retained
	}
	if !c.fromMillrace {
		return v, nil
	}
	if other, err := c.compareSettings(key, s); err != nil || other.kind != equal {
		return other, err
	}
	return v, nil
}

// compareSettings returns the verdict on the parts of a stream that only Millrace has.
func (c *comparer) compareSettings(key string, here settings) (verdict, error) {
	there, err := readSettings(c.source.pool, key)
	if err != nil || !there.known() {
		return verdict{kind: equal}, err
	}
	if !here.same(there) {
		return verdict{different, "its retention, its fence or the retry policy of a group differs"}, nil
	}
	if !slices.EqualFunc(here.groups, there.groups, sameOrder) {
		return verdict{different, "the order of a group differs"}, nil
	}
	if _, leftOut := c.leftOut.Load(key); !leftOut {
		a, errThere := there.hashScheduled(c.source.pool, key)
		b, errHere := here.hashScheduled(c.target, key)
		if err := errors.Join(errThere, errHere); err != nil || a != b {
			return verdict{different, "its delayed or repeating entries differ"}, err
		}
	}
	if here.lacksRuleOf(there) {
		return verdict{kind: lacksRule}, nil
	}
	return verdict{kind: equal}, nil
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
