package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"millrace/admin"
)

// ErrDiffers says that the source and the target do not have the same data.
var ErrDiffers = errors.New("the source and the cluster differ")

// ttlSlackMS is by how much two times to live may differ, because they are asked one after the other.
const ttlSlackMS = 1000

// Verify compares the keys of both sides, and counts them as equal, different, missing or only in the cluster. Of streams it compares
// lengths, last IDs and groups, and with deep all entries and pending entries too. Keys that clients are writing may differ for a moment.
func (im *Import) Verify(source Server, deep bool) error {
	return im.compare(newPool(im.target.ctx, source), deep, func(string) {})
}

// compare is Verify, and calls wrong with each key that is missing or different, from several goroutines.
func (im *Import) compare(from *pool, deep bool, wrong func(key string)) error {
	var differs atomic.Bool
	err := from.eachKey(im.Match, func(key string) error {
		var a, b facts
		err := cmp.Or(from.with(a.reader(key, deep)), im.target.with(b.reader(key, deep)))
		verdict := "equal"
		switch {
		case err != nil:
			return fmt.Errorf("key %v: %w", admin.Text(key), err)
		case a.foreign:
			verdict = "not compared: " + a.kind
		case b.kind == "none" && (a.kind == "none" || a.expireAtMS != 0 && a.expireAtMS < time.Now().UnixMilli()+ttlSlackMS):
		case b.kind == "none":
			verdict = "missing"
		case a.kind != b.kind || a.sum != b.sum || max(a.expireAtMS-b.expireAtMS, b.expireAtMS-a.expireAtMS) > ttlSlackMS+a.tookMS+b.tookMS:
			verdict = "different"
		}
		if verdict == "missing" || verdict == "different" {
			differs.Store(true)
			wrong(key)
		}
		im.Add(verdict, key)
		return nil
	})
	if err != nil {
		return err
	}
	err = im.target.eachKey(im.Match, func(key string) error {
		there, err := from.do("EXISTS", key)
		if admin.Refused(err, "MOVED") { // it is of another master of a Redis Cluster
			return nil
		}
		if err != nil || there.Int > 0 {
			return err
		}
		here, err := im.target.do("EXISTS", key) // it may have expired meanwhile
		if here.Int > 0 {
			im.Add("only in the cluster", key)
			differs.CompareAndSwap(false, !im.Replace)
		}
		return err
	})
	if err == nil && differs.Load() {
		return ErrDiffers
	}
	return err
}

// facts describe a key on one side.
type facts struct {
	kind       string
	foreign    bool
	expireAtMS int64
	tookMS     int64  // to ask for it
	sum        uint64 // of all parts, in any order
}

func (f *facts) note(parts ...any) { f.sum += xxh3.Hash(fmt.Appendf(nil, "%#v", parts)) }

func (f *facts) reader(key string, deep bool) func(*admin.Conn) error {
	return func(c *admin.Conn) error {
		began := time.Now()
		replies, err := c.Pipeline([]string{"TYPE", key}, []string{"PTTL", key})
		if err = cmp.Or(err, firstRefusal(replies)); err != nil {
			return err
		}
		*f = facts{kind: admin.Plain(replies[0]), tookMS: time.Since(began).Milliseconds()}
		if ttl := replies[1].Int; ttl >= 0 {
			f.expireAtMS = time.Now().UnixMilli() + ttl
		}
		switch f.kind {
		case "none":
		case "string":
			v, err := c.Do("GET", key)
			f.sum = xxh3.Hash(v.Str)
			return err
		case "hash", "zset":
			return f.elements(c, key)
		case "stream":
			return f.stream(c, key, deep)
		default:
			f.foreign = true
		}
		return nil
	}
}

func (f *facts) elements(c *admin.Conn, key string) error {
	seen := make(map[uint64]bool) // Redis may return an element twice
	for cursor := ""; cursor != "0"; {
		v, err := c.Do(f.kind[:1]+"scan", key, cmp.Or(cursor, "0"), "COUNT", "100")
		if err != nil {
			return err
		}
		cursor = admin.Plain(v.Elems[0])
		for pair := range slices.Chunk(v.Elems[1].Elems, 2) {
			name, value := xxh3.Hash(pair[0].Str), admin.Plain(pair[1])
			if score, err := strconv.ParseFloat(value, 64); f.kind == "zset" && err == nil {
				value = fmt.Sprint(score + 0) // versions print scores differently, and -0 as 0
			}
			if !seen[name] {
				seen[name] = true
				f.note(name, value)
			}
		}
	}
	return nil
}

// stream leaves out the things that Redis does not tell its replicas reliably: idle consumers, counts of deliveries, and entries-read.
func (f *facts) stream(c *admin.Conn, key string, deep bool) error {
	info, err := c.Do("XINFO", "STREAM", key)
	groups, err2 := c.GroupsOf(key)
	if err = cmp.Or(err, err2); err != nil {
		return err
	}
	for _, name := range []string{"length", "last-generated-id", "first-entry", "last-entry"} {
		f.note(name, admin.Plain(admin.Field(info, name)))
	}
	for _, g := range groups {
		f.note(g.Name, g.Position, g.Pending)
		for from, more := "-", deep; more; {
			list, err := c.Pending(key, string(g.Name), from, 1000)
			if err != nil {
				return err
			}
			for _, p := range list {
				f.note(g.Name, p.ID, p.Consumer)
				from = "(" + p.ID
			}
			more = len(list) == 1000
		}
	}
	if !deep {
		return nil
	}
	for e, err := range c.Walk(key, "-", "+", admin.Page, false) {
		if err != nil {
			return err
		}
		f.note(e)
	}
	return nil
}
