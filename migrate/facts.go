package migrate

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/call"
	"millrace/resp"
	"millrace/stream/rdb"
)

// depth says how much of a stream is compared. Values of other types are always compared whole.
type depth int

const (
	shallow depth = iota // length, counters, first and last entry; positions and numbers of pending entries of the groups
	deep                 // also all entries, and the owners of all pending entries
	exact                // also the counts of deliveries, of which Redis does not send all to its replicas
)

// ttlSlackMS is by how much two deadlines may differ, because the servers are asked one after the other.
const ttlSlackMS = 1000

// hasType reports whether Millrace has a type that TYPE names.
func hasType(kind string) bool {
	return kind == "string" || kind == "list" || kind == "hash" || kind == "set" || kind == "zset" || kind == "stream"
}

// facts describe a key on one side.
type facts struct {
	kind       string // as TYPE names it
	expireAtMS int64  // 0: never
	tookMS     int64  // to ask for the deadline
	added      string // number of entries ever added to a stream; empty before Redis 7.0
	maxDeleted rdb.ID // greatest deleted ID of a stream; zero before Redis 7.0
	length     int64  // of a stream
	positions  uint64 // sum of the hashes of the last ID of a stream, and of the names and last IDs of its groups
	sum        uint64 // of the hashes of all other parts, so that their order does not matter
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
	case f.sum != source.sum && f.kind == "stream":
		return "its entries or its pending entries differ"
	case f.sum != source.sum:
		return "its value differs"
	case f.maxDeleted != source.maxDeleted && source.maxDeleted != rdb.ID{}:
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
	switch f.kind {
	case "string":
		err = f.text(server, key)
	case "hash", "set", "zset":
		err = f.elements(server, key)
	case "list":
		err = f.list(server, key)
	case "stream":
		err = f.stream(server, key, d)
	}
	if vanished(err) {
		return &facts{kind: "none"}, nil
	}
	return f, err
}

// text notes a string. Of one that is too large for Millrace, the start is enough to show a difference.
func (f *facts) text(server *pool, key string) error {
	v, err := server.do("GETRANGE", key, "0", strconv.Itoa(call.MaxBytes))
	if admin.Refused(err, "ERR unknown command") { // the first release of Millrace, which has no larger strings
		v, err = server.do("GET", key)
	}
	f.note(v)
	return err
}

func (f *facts) elements(server *pool, key string) error {
	seen := make(map[uint64]bool)
	return server.walkElements(f.kind, key, func(page []resp.Value) error {
		for pair := range slices.Chunk(page, 2) {
			name, value := pair[0], pair[1]
			if f.kind == "zset" { // versions print scores differently, and -0 as 0
				score, _ := strconv.ParseFloat(string(value.Str), 64)
				value = resp.Int(int64(math.Float64bits(score + 0)))
			}
			if hash := xxh3.Hash(name.Str); !seen[hash] {
				seen[hash] = true
				f.note(name, value)
			}
		}
		return nil
	})
}

// stream leaves out the things that Redis does not tell its replicas reliably: idle consumers and entries-read.
func (f *facts) stream(server *pool, key string, d depth) error {
	replies, err := server.doAll([]string{"XINFO", "STREAM", key}, []string{"XINFO", "GROUPS", key})
	if err != nil {
		return err
	}
	about, groups := replies[0], replies[1].Elems
	f.length, f.positions = admin.Field(about, "length").Int, hashReplies(0, fields(about, "last-generated-id"))
	f.note(fields(about, "first-entry", "last-entry")...)
	f.added, f.maxDeleted = field(about, "entries-added"), idOf(admin.Field(about, "max-deleted-entry-id"))
	for _, g := range groups {
		f.positions += hashReplies(0, fields(g, "name", "last-delivered-id"))
		f.note(fields(g, "name", "pending")...)
	}
	if d == shallow {
		return nil
	}
	for _, g := range groups {
		name := admin.Field(g, "name")
		err := server.walkPending(key, string(name.Str), func(row []resp.Value) {
			id, consumer, deliveries := row[0], row[1], row[3]
			f.note(name, id, consumer)
			if d == exact {
				f.note(name, id, deliveries)
			}
		})
		if err != nil {
			return err
		}
	}
	f.length = 0 // Redis reports a stored length, which may be wrong
	return server.walkEntries(key, field(about, "last-generated-id"), func(rows []resp.Value) error {
		f.length += int64(len(rows))
		for _, row := range rows {
			f.note(row)
		}
		return nil
	})
}

// fields returns some values of a row of XINFO.
func fields(row resp.Value, names ...string) []resp.Value {
	values := make([]resp.Value, len(names))
	for i, name := range names {
		values[i] = admin.Field(row, name)
	}
	return values
}
