package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Values is a source that does not change. It calls visit with each of its strings and streams. The chunks of a stream
// can be read until visit returns.
type Values func(visit func(*rdb.Key) error) error

// Load imports the keys of a source. It is safe to repeat with Replace.
func (im *Import) Load(source Values) error {
	if err := im.checkEmpty(); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(im.target.ctx)
	g.SetLimit(connections)
	var next task
	start := func() {
		keys := next.keys
		next.keys, next.bytes = nil, 0
		g.Go(func() error { return im.load(&im.Tally, keys...) })
	}
	err := source(func(k *rdb.Key) error {
		if !im.Match.has(string(k.Name)) {
			return ctx.Err()
		}
		im.Progress("copying %v", admin.Text(k.Name))
		whole := readWhole(k)
		if whole == nil {
			return im.load(&im.Tally, k)
		}
		next.keys = append(next.keys, whole)
		next.bytes += whole.Memory + len(whole.String)
		if len(next.keys) == taskKeys || next.bytes > taskBytes {
			start()
		}
		return ctx.Err()
	})
	if err == nil {
		start()
	}
	return cmp.Or(g.Wait(), err)
}

// readWhole returns a copy of k that has a payload. If k is a stream that one RESTORE cannot make, readWhole returns nil, and prepares k for build.
func readWhole(k *rdb.Key) *rdb.Key {
	var payload []byte
	if k.Stream == nil {
		payload = rdb.EncodeString(k.String)
	} else {
		k.Memory = math.MaxInt
		budget := rdb.Budget{Left: wholeBytes}
		for c := range k.Chunks {
			k.Stream.Chunks = append(k.Stream.Chunks, *c)
			for _, e := range c.Entries {
				if budget.Entry(len(e.Words), len(slices.Concat(e.Words...))) != nil {
					return nil
				}
			}
		}
		payload = rdb.EncodeStream(k.Stream)
	}
	whole, err := rdb.ReadPayload(bytes.Clone(k.Name), payload)
	if err != nil { // commands can make streams that Redis would not load
		return nil
	}
	whole.ExpireAtMS = k.ExpireAtMS
	return whole
}

// VerifyValues is Verify for a source that does not change.
func (im *Import) VerifyValues(source Values) error {
	return im.verifyEach(func(visit func(*fileKey) error) error {
		return source(func(k *rdb.Key) error { return visit(&fileKey{Key: k}) })
	})
}

// verifyEach compares the keys that source visits with those of the target.
func (im *Import) verifyEach(source func(visit func(*fileKey) error) error) error {
	result := new(comparison)
	defer func() { im.merge(result.Counts()...) }()
	names := make(map[string]bool)
	err := source(func(k *fileKey) error {
		key := string(k.Name)
		if !im.Match.has(key) {
			return nil
		}
		im.Progress("comparing %v", admin.Text(key))
		names[key] = true
		v, err := im.compareValue(k)
		if err == nil {
			result.note(v, key, im.Replace)
		}
		return keyError(key, err)
	})
	if err != nil {
		return err
	}
	err = im.eachTargetKey(func(key string) error {
		if !names[key] {
			result.note(verdict{extra, "delete it, or accept it with --replace"}, key, im.Replace)
		}
		return nil
	})
	return cmp.Or(err, result.differs)
}

// mismatch is the error of a comparison that has found a difference. It names the part.
type mismatch string

func (m mismatch) Error() string { return string(m) + " not the same" }

// compareValue returns the verdict on a key.
func (im *Import) compareValue(k *fileKey) (verdict, error) {
	key := string(k.Name)
	deadline, err := im.target.do("PEXPIRETIME", key)
	if err != nil {
		return verdict{}, err
	}
	absent := deadline.Int == -2
	switch expired := k.ExpireAtMS != 0 && k.ExpireAtMS < time.Now().UnixMilli()+ttlSlackMS; {
	case expired && (absent || deadline.Int == k.ExpireAtMS):
	case absent:
		return verdict{missing, "only the source has it"}, nil
	case max(deadline.Int, 0) != k.ExpireAtMS:
		err = mismatch("its deadline is")
	case k.Stream != nil:
		if err = im.compareGroups(key, k.Stream); err != nil && rewindOrdered(k.Stream) { // as the import of a large stream does
			err = im.compareGroups(key, k.Stream)
		}
		if err == nil {
			err = cmp.Or(im.compareEntries(k.Key), im.compareOptions(k))
		}
	case k.Elements != nil:
		err = im.compareList(k.Key)
	case k.elements != nil:
		err = im.compareElements(k)
	default:
		var v resp.Value
		if v, err = im.target.do("GET", key); err == nil && !bytes.Equal(v.Str, k.String) {
			err = mismatch("its value is")
		}
	}
	if k.readErr != nil {
		return verdict{}, k.readErr
	}
	if _, differs := errors.AsType[mismatch](err); differs || admin.Refused(err, "WRONGTYPE") {
		return verdict{different, err.Error()}, nil
	}
	return verdict{kind: equal}, err
}

// compareGroups returns a mismatch unless the target's stream has the counters, groups and pending entries of s.
func (im *Import) compareGroups(key string, s *rdb.Stream) error {
	merged, err := im.isMerged(key, s)
	if err != nil {
		return err
	}
	replies, err := im.target.doAll([]string{"XINFO", "STREAM", key}, []string{"XINFO", "GROUPS", key})
	if err != nil {
		return err
	}
	about, rows := replies[0], replies[1].Elems
	same := uint64(admin.Field(about, "length").Int) == s.Length && uint64(admin.Field(about, "entries-added").Int) == s.Added &&
		field(about, "last-generated-id") == s.Last.String() && len(rows) == len(s.Groups)
	for i := 0; same && i < len(rows); i++ { // both are in the order of names
		g, row := s.Groups[i], rows[i]
		if merged && field(row, "name") == string(g.Name) {
			if same, err = im.sameMergedPosition(key, row, g.Delivered); err != nil {
				return err
			}
			continue
		}
		same = field(row, "name") == string(g.Name) && field(row, "last-delivered-id") == g.Delivered.String() &&
			field(row, "consumers") == strconv.Itoa(len(g.Consumers)) && field(row, "pending") == strconv.Itoa(len(g.Pending))
		if !same {
			break
		}
		rest := g.Pending
		err := im.target.walkPending(key, string(g.Name), func(row []resp.Value) {
			if same = same && len(rest) > 0; !same {
				return
			}
			var owner []byte
			if rest[0].Owner != rdb.Nobody {
				owner = g.Consumers[rest[0].Owner].Name
			}
			same = idOf(row[0]) == rest[0].ID && bytes.Equal(row[1].Str, owner) && uint64(row[3].Int) == rest[0].Deliveries
			rest = rest[1:]
		})
		if err != nil {
			return err
		}
	}
	if !same {
		return mismatch("its counters, groups or pending entries are")
	}
	return nil
}

// compareEntries returns a mismatch unless the target's stream has all entries of k.
func (im *Import) compareEntries(k *rdb.Key) error {
	for c := range k.Chunks {
		first, last := c.Entries[0].ID, c.Entries[len(c.Entries)-1].ID
		rows, err := im.target.do("XRANGE", string(k.Name), first.String(), last.String(), "COUNT", strconv.Itoa(len(c.Entries)))
		if err != nil {
			return err
		}
		if !slices.EqualFunc(chunkOf(rows.Elems...).Entries, c.Entries, func(a, b rdb.Entry) bool {
			return a.ID == b.ID && slices.EqualFunc(a.Words, b.Words, bytes.Equal)
		}) {
			return mismatch("its entries are")
		}
	}
	return nil
}
