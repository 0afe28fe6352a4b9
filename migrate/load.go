package migrate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/call"
	"millrace/resp"
	"millrace/stream/rdb"
)

// wholeBytes is the memory of a value up to which one RESTORE loads it. Larger ones would hold their shard for too long.
const wholeBytes = 512 << 10

func whole(k *rdb.Key) bool { return k.Memory <= wholeBytes || k.String != nil }

// loadSnapshot loads the keys of an RDB file, and returns the bytes after it. It changes nothing if the file is damaged.
func (im *Import) loadSnapshot(file []byte) (rest []byte, err error) {
	keys, done := 0, 0
	if _, err := rdb.ReadFile(file, func(*rdb.Key) error { keys++; return im.target.ctx.Err() }); err != nil {
		return nil, err
	}
	g, ctx := errgroup.WithContext(im.target.ctx)
	g.SetLimit(connections)
	rest, err = rdb.ReadFile(file, func(k *rdb.Key) error {
		if im.Match.has(string(k.Name)) {
			g.Go(func() error { return im.load(k) })
		}
		done++
		im.Progress("loading key %d of %d", done, keys)
		return ctx.Err()
	})
	return rest, cmp.Or(g.Wait(), err)
}

// load replaces a key of the target.
func (im *Import) load(k *rdb.Key) error {
	key := string(k.Name)
	switch k.ExpireAtMS = im.postponed(k.ExpireAtMS); {
	case k.ExpireAtMS != 0 && k.ExpireAtMS < time.Now().UnixMilli():
		im.Add("keys that have expired", key)
		return nil
	case k.Database != 0:
		return im.leaveOut("keys in other databases than 0", key)
	case k.Skipped != "":
		return im.leaveOut("keys of the type "+k.Skipped, key)
	}
	err := im.target.with(func(c *admin.Conn) error {
		p := &pipeline{conn: c}
		p.value(k)
		return p.flush()
	})
	if admin.Refused(err, "ERR") && !whole(k) { // half of it must not stay
		if _, e := im.target.do("DEL", key); e != nil && !admin.Refused(e, "ERR") {
			return e
		}
	}
	if admin.Refused(err, "ERR") { // it is beyond a limit of Millrace
		return im.leaveOut(fmt.Sprintf("keys that were refused (%.60s)", err), key)
	}
	if err == nil {
		im.Add("keys", key)
	}
	return err
}

// pipeline sends commands in batches, and keeps the first error.
type pipeline struct {
	conn     *admin.Conn
	commands [][]string
	bytes    int
	err      error
}

func (p *pipeline) add(words ...string) {
	size := bytesOf(words)
	if size > call.MaxBytes {
		p.err = cmp.Or(p.err, error(admin.Refusal("ERR a value or an entry has more than 4 MiB")))
	}
	p.commands, p.bytes = append(p.commands, words), p.bytes+size
	if len(p.commands) == batchCommands || p.bytes > batchBytes {
		_ = p.flush() // it keeps the error
	}
}

func (p *pipeline) flush() error {
	var replies []resp.Value
	if p.err == nil {
		replies, p.err = p.conn.Pipeline(p.commands...)
	}
	p.commands, p.bytes, p.err = nil, 0, cmp.Or(p.err, firstRefusal(replies))
	return p.err
}

func firstRefusal(replies []resp.Value) error {
	if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
		return admin.Refusal(replies[i].Str)
	}
	return nil
}

func (p *pipeline) value(k *rdb.Key) {
	key, expireAt := string(k.Name), fmt.Sprint(k.ExpireAtMS)
	if whole(k) {
		p.add("RESTORE", key, expireAt, string(k.Payload()), "REPLACE", "ABSTTL")
		return
	}
	p.add("DEL", key)
	for _, f := range k.Hash {
		p.add("HSET", key, string(f.Name), string(f.Value))
	}
	for _, m := range k.ZSet {
		p.add("ZADD", key, string(resp.AppendDouble(nil, m.Score)), string(m.Name))
	}
	if k.Stream != nil {
		p.stream(key, k)
	}
	if k.ExpireAtMS != 0 {
		p.add("PEXPIREAT", key, expireAt)
	}
}

// stream builds a stream with ordinary commands. XCLAIM and XIDMPRECORD take only IDs that have an entry. So IDs whose entry was deleted
// get a stand-in, which goes again at the end. The idle times of consumers begin anew.
func (p *pipeline) stream(key string, k *rdb.Key) {
	s := k.Stream
	standIns := p.entries(key, k)
	for i := range s.Groups {
		p.group(key, &s.Groups[i])
	}
	if m := s.IDMP; m != nil {
		p.add("XCFGSET", key, "IDMP-DURATION", fmt.Sprint(m.Seconds), "IDMP-MAXSIZE", fmt.Sprint(m.MaxSize))
		for _, producer := range m.Producers {
			for _, iid := range producer.IIDs {
				p.add("XIDMPRECORD", key, string(producer.Name), string(iid.Text), iid.Entry.String())
			}
		}
	}
	for _, id := range standIns {
		if s.Length > 0 && id.Compare(s.First()) > 0 {
			p.add("XDEL", key, id.String())
		}
	}
	p.add("XTRIM", key, "MAXLEN", fmt.Sprint(s.Length)) // unlike XDEL, it leaves the greatest deleted ID alone
	p.add("XSETID", key, s.Last.String(), "ENTRIESADDED", fmt.Sprint(s.Added), "MAXDELETEDID", s.MaxDeleted.String())
	for _, g := range s.Groups {
		p.add("XGROUP", "SETID", key, string(g.Name), g.Delivered.String(), "ENTRIESREAD", fmt.Sprint(g.EntriesRead))
	}
}

// entries adds the entries of a stream, and returns the stand-ins among them.
func (p *pipeline) entries(key string, k *rdb.Key) (standIns []rdb.ID) {
	needed := neededIDs(k.Stream)
	standIn := func(id rdb.ID) {
		p.add("XADD", key, id.String(), "", "")
		standIns = append(standIns, id)
	}
	for c := range k.Chunks {
		for _, e := range c.Entries {
			for ; len(needed) > 0 && needed[0].Compare(e.ID) <= 0; needed = needed[1:] {
				if needed[0] != e.ID {
					standIn(needed[0])
				}
			}
			words := []string{"XADD", key, e.ID.String()}
			for _, w := range e.Words {
				words = append(words, string(w))
			}
			p.add(words...)
		}
		if p.err != nil {
			return nil
		}
	}
	for _, id := range needed {
		standIn(id)
	}
	return standIns
}

// neededIDs returns the IDs that groups and producers refer to, in order.
func neededIDs(s *rdb.Stream) (ids []rdb.ID) {
	for _, g := range s.Groups {
		for _, e := range g.Pending {
			ids = append(ids, e.ID)
		}
	}
	for _, producer := range cmp.Or(s.IDMP, &rdb.IDMP{}).Producers {
		for _, iid := range producer.IIDs {
			ids = append(ids, iid.Entry)
		}
	}
	slices.SortFunc(ids, rdb.ID.Compare)
	return slices.Compact(ids)
}

func (p *pipeline) group(key string, g *rdb.Group) {
	name := string(g.Name)
	p.add("XGROUP", "CREATE", key, name, "0", "MKSTREAM")
	for _, c := range g.Consumers {
		p.add("XGROUP", "CREATECONSUMER", key, name, string(c.Name))
	}
	for _, e := range g.Pending {
		if e.Owner == rdb.Nobody {
			p.add("XNACK", key, name, "FAIL", "IDS", "1", e.ID.String(), "RETRYCOUNT", fmt.Sprint(e.Deliveries), "FORCE")
			continue
		}
		p.add("XCLAIM", key, name, string(g.Consumers[e.Owner].Name), "0", e.ID.String(), "TIME", fmt.Sprint(e.DeliveredMS), "RETRYCOUNT", fmt.Sprint(e.Deliveries), "FORCE", "JUSTID")
	}
}
