package migrate

import (
	"encoding/binary"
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
	return kind == "string" || kind == "hash" || kind == "zset" || kind == "stream"
}

// facts describe a key on one side.
type facts struct {
	kind       string // as TYPE names it
	expireAtMS int64  // 0: never
	tookMS     int64  // to ask for the deadline
	added      string // number of entries ever added to a stream; empty before Redis 7.0
	maxDeleted rdb.ID // greatest deleted ID of a stream; zero before Redis 7.0
	sum        uint64 // of the hashes of all other parts, so that their order does not matter
}

// agrees reports whether the target's key, f, equals that of the source.
//
// A source without a greatest deleted ID agrees with any. Its stream may have lost entries before an upgrade to Redis 7.0.
// If one of these is pending, the load deletes a stand-in for it, and no command sets that ID back to zero.
func (f *facts) agrees(source *facts) bool {
	apartMS := max(f.expireAtMS-source.expireAtMS, source.expireAtMS-f.expireAtMS)
	return f.kind == source.kind && f.sum == source.sum &&
		apartMS <= ttlSlackMS+f.tookMS+source.tookMS &&
		(f.added == source.added || source.added == "") &&
		(f.maxDeleted == source.maxDeleted || source.maxDeleted == rdb.ID{})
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
	if ttlMS := replies[1].Int; ttlMS >= 0 {
		expireAtMS = time.Now().UnixMilli() + ttlMS
	}
	return admin.Plain(replies[0]), expireAtMS, nil
}

func readFacts(server *pool, key string, d depth) (f *facts, err error) {
	f = new(facts)
	began := time.Now()
	f.kind, f.expireAtMS, err = server.describe(key)
	f.tookMS = time.Since(began).Milliseconds()
	switch f.kind {
	case "string":
		err = f.text(server, key)
	case "hash", "zset":
		err = f.elements(server, key)
	case "stream":
		err = f.stream(server, key, d)
	}
	if admin.Refused(err, "ERR no such key", "WRONGTYPE", "NOGROUP") { // a client has deleted it meanwhile
		return &facts{kind: "none"}, nil
	}
	return f, err
}

// text notes a string. Of one that is too large for Millrace, the start is enough to show a difference.
func (f *facts) text(server *pool, key string) error {
	v, err := server.do("GETRANGE", key, "0", strconv.Itoa(call.MaxBytes))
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
	f.note(fields(about, "length", "last-generated-id", "first-entry", "last-entry")...)
	f.added, f.maxDeleted = field(about, "entries-added"), idOf(admin.Field(about, "max-deleted-entry-id"))
	for _, g := range groups {
		f.note(fields(g, "name", "last-delivered-id", "pending")...)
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
	return server.walkEntries(key, field(about, "last-generated-id"), func(rows []resp.Value) error {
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
