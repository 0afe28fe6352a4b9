package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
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

// readWhole returns a copy of k that has a payload. If one RESTORE cannot make the value, readWhole returns nil, and prepares k for build.
func readWhole(k *rdb.Key) *rdb.Key {
	typ := typeOf(k)
	if !typ.collect(k) {
		return nil
	}
	whole, err := rdb.ReadPayload(bytes.Clone(k.Name), typ.encode(k))
	if err != nil { // commands can make streams that Redis would not load
		return nil
	}
	whole.ExpireAtMS = k.ExpireAtMS
	return whole
}

// VerifyValues is Verify for a source that does not change.
func (im *Import) VerifyValues(source Values) error {
	return im.verifyEach(func(visit func(*fileKey) error) error {
		return source(func(k *rdb.Key) error { return visit(&fileKey{Key: k, typ: typeOf(k)}) })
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

var errOtherValue error = mismatch("its value is")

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
	default:
		err = k.typ.compare(im, k)
	}
	if k.readErr != nil {
		return verdict{}, k.readErr
	}
	if _, differs := errors.AsType[mismatch](err); differs || admin.Refused(err, "WRONGTYPE") {
		return verdict{different, err.Error()}, nil
	}
	return verdict{kind: equal}, err
}
