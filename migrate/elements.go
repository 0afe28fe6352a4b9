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
	err := im.buildWith(k, func(b *builder) {
		walkErr = im.source.walkElements(kind, key, func(page []resp.Value) error {
			if kind == "hash" && im.source.fieldsExpire(key, page) {
				return errExpiringFields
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
	switch {
	case err != nil || walkErr == nil:
		return im.settle(t, key, err)
	case errors.Is(walkErr, errExpiringFields):
		return cmp.Or(im.drop(key), im.load(t, &rdb.Key{Name: k.Name, Skipped: rdb.ExpiringHash}))
	}
	return walkErr
}

// fieldsExpire reports whether a field in a page of a hash has a time to live. A server that refuses the question has no such fields.
func (p *pool) fieldsExpire(key string, page []resp.Value) bool {
	words := []string{"HPTTL", key, "FIELDS", fmt.Sprint(len(page) / 2)}
	for pair := range slices.Chunk(page, 2) {
		words = append(words, string(pair[0].Str))
	}
	times, _ := p.do(words...) // after a failure of the connection, the next page fails too
	return slices.ContainsFunc(times.Elems, func(ms resp.Value) bool { return ms.Int >= 0 })
}
