package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// errExpiringFields ends the copy of a hash of which a field has a time to live.
var errExpiringFields = errors.New("a field of the hash has a time to live")

// walkElements visits the pages of a hash or a sorted set. A page has names and values in turn. Redis may return an element twice.
func (p *pool) walkElements(kind, key string, visit func(page []resp.Value) error) error {
	scan := map[string]string{"hash": "HSCAN", "zset": "ZSCAN"}[kind]
	for cursor := ""; cursor != "0"; {
		v, err := p.do(scan, key, cmp.Or(cursor, "0"), "COUNT", "100")
		if err != nil {
			return err
		}
		cursor = admin.Plain(v.Elems[0])
		if err := visit(v.Elems[1].Elems); err != nil {
			return err
		}
	}
	return nil
}

// fetchElements loads a hash or a sorted set while it reads it in pages. If clients write meanwhile, the copy may differ from the source.
func (im *Import) fetchElements(t *Tally, kind string, k *rdb.Key) error {
	key := string(k.Name)
	var walkErr error
	askTimes := kind == "hash"
	err := im.buildWith(k, func(b *builder) {
		walkErr = im.source.walkElements(kind, key, func(page []resp.Value) (err error) {
			if askTimes && len(page) > 0 {
				if askTimes, err = im.source.checkFieldTimes(key, page); err != nil {
					return err
				}
			}
			for pair := range slices.Chunk(page, 2) {
				if name, value := string(pair[0].Str), string(pair[1].Str); kind == "hash" {
					b.add("HSET", key, name, value)
				} else {
					b.add("ZADD", key, value, name)
				}
			}
			return b.err
		})
	})
	return im.settleWalk(t, key, err, walkErr)
}

// settleWalk is settle for a key that was loaded while it was read in pages. If the reading has failed, the part that was loaded is deleted.
func (im *Import) settleWalk(t *Tally, key string, loadErr, walkErr error) error {
	if loadErr != nil || walkErr == nil {
		return im.settle(t, key, loadErr)
	}
	switch err := im.drop(key); {
	case err != nil:
		return errors.Join(walkErr, err)
	case errors.Is(walkErr, errExpiringFields):
		return im.load(t, &rdb.Key{Name: []byte(key), Skipped: rdb.ExpiringHash})
	case admin.Refused(walkErr, "WRONGTYPE"): // a client has replaced it; the comparison finds it missing
		return nil
	}
	return walkErr
}

// checkFieldTimes returns errExpiringFields if a field in a page of a hash has a time to live. possible is false for a
// server whose fields cannot have one.
func (p *pool) checkFieldTimes(key string, page []resp.Value) (possible bool, err error) {
	words := []string{"HPTTL", key, "FIELDS", fmt.Sprint(len(page) / 2)}
	for pair := range slices.Chunk(page, 2) {
		words = append(words, string(pair[0].Str))
	}
	times, err := p.do(words...)
	switch {
	case admin.Refused(err, "ERR unknown command"):
		return false, nil
	case slices.ContainsFunc(times.Elems, func(ms resp.Value) bool { return ms.Int >= 0 }):
		return true, errExpiringFields
	}
	return true, err
}
