package migrate

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// This file reads streams in pages, with commands that Redis 5 has too. So no range begins with "(".

const (
	// A page has up to pageRows, and about pageBytes if its rows are as large as those of the page before.
	pageRows  = 1000
	pageBytes = 256 << 10
)

// walk calls visit with each page of a reply whose rows begin with rising IDs. ask returns the command for count rows from an ID on.
func (p *pool) walk(ask func(from, count string) []string, visit func(rows []resp.Value) error) error {
	for from, count := "-", admin.Page; ; {
		page, err := p.do(ask(from, strconv.Itoa(count))...)
		if admin.Refused(err, "ERR") && count > 1 { // the reply would be too large
			count /= 2
			continue
		}
		if err != nil || len(page.Elems) == 0 {
			return err
		}
		if err := visit(page.Elems); err != nil {
			return err
		}
		next, exists := idAfter(idOf(page.Elems[len(page.Elems)-1].Elems[0]))
		if !exists || len(page.Elems) < count {
			return nil
		}
		from = next.String()
		count = min(count*pageBytes/replyBytes(page)+1, 4*count, pageRows)
	}
}

// walkEntries visits the entries of a stream up to the ID last, as XRANGE returns them.
func (p *pool) walkEntries(key, last string, visit func(rows []resp.Value) error) error {
	return p.walk(func(from, count string) []string { return []string{"XRANGE", key, from, last, "COUNT", count} }, visit)
}

// walkPending visits the pending entries of a group. A row has the ID, the consumer, the idle time and the deliveries.
func (p *pool) walkPending(key, group string, visit func(row []resp.Value)) error {
	ask := func(from, count string) []string { return []string{"XPENDING", key, group, from, "+", count} }
	return p.walk(ask, func(rows []resp.Value) error {
		for _, row := range rows {
			visit(row.Elems)
		}
		return nil
	})
}

// replyBytes returns about the size of a reply, which is above zero.
func replyBytes(v resp.Value) int {
	n := 8 + len(v.Str)
	for _, e := range v.Elems {
		n += replyBytes(e)
	}
	return n
}

// idOf returns the ID in a reply, or 0-0 for null.
func idOf(v resp.Value) (id rdb.ID) {
	ms, seq, _ := strings.Cut(string(v.Str), "-")
	id.MS, _ = strconv.ParseUint(ms, 10, 64)
	id.Seq, _ = strconv.ParseUint(seq, 10, 64)
	return id
}

func idAfter(id rdb.ID) (next rdb.ID, exists bool) {
	if id.Seq < math.MaxUint64 {
		return rdb.ID{MS: id.MS, Seq: id.Seq + 1}, true
	}
	return rdb.ID{MS: id.MS + 1}, id.MS < math.MaxUint64
}

// field returns a value in a row of XINFO as text. It is empty if the server does not have it.
func field(row resp.Value, name string) string { return admin.Plain(admin.Field(row, name)) }

// errVanished stands for the refusals that vanished knows.
var errVanished error = admin.Refusal("ERR no such key")

// vanished reports whether a command was refused because its key has expired, or a client has deleted the key or its group.
func vanished(err error) bool {
	return admin.Refused(err, "ERR no such key", "ERR The XGROUP subcommand requires the key to exist", "WRONGTYPE", "NOGROUP")
}

// keyError puts the name of a key before err, unless err is nil or begins with that name.
func keyError(key string, err error) error {
	if err == nil {
		return nil
	}
	prefix := fmt.Sprintf("key %v: ", admin.Text(key))
	if strings.HasPrefix(err.Error(), prefix) {
		return err
	}
	return fmt.Errorf("%s%w", prefix, err)
}
