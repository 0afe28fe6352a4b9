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

// walkElements visits the pages of a hash, a set or a sorted set. A page has names and values in turn; the values of a set are null.
// Redis may return an element twice.
func (p *pool) walkElements(kind, key string, visit func(page []resp.Value) error) error {
	scan := map[string]string{"hash": "HSCAN", "set": "SSCAN", "zset": "ZSCAN"}[kind]
	for cursor := ""; cursor != "0"; {
		v, err := p.do(scan, key, cmp.Or(cursor, "0"), "COUNT", "100")
		if err != nil {
			return err
		}
		cursor = admin.Plain(v.Elems[0])
		page := v.Elems[1].Elems
		if kind == "set" {
			page = nil
			for _, member := range v.Elems[1].Elems {
				page = append(page, member, resp.Null())
			}
		}
		if err := visit(page); err != nil {
			return err
		}
	}
	return nil
}

// fetchElements loads a hash, a set or a sorted set while it reads it in pages. If clients write meanwhile, the copy may differ from the source.
func (im *Import) fetchElements(t *Tally, kind string, k *rdb.Key) error {
	key := string(k.Name)
	askTimes := kind == "hash"
	return im.buildFromPages(t, kind, k, settings{}, func(b *builder) error {
		return im.source.walkElements(kind, key, func(page []resp.Value) (err error) {
			if askTimes && len(page) > 0 {
				if askTimes, err = im.source.checkFieldTimes(key, page); err != nil {
					return err
				}
			}
			for pair := range slices.Chunk(page, 2) {
				switch name, value := string(pair[0].Str), string(pair[1].Str); kind {
				case "hash":
					b.add("HSET", b.key, name, value)
				case "set":
					b.add("SADD", b.key, name)
				default:
					b.add("ZADD", b.key, value, name)
				}
			}
			return b.err
		})
	})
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
