package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// collection handles a type whose elements have unique names, and perhaps values. E is an element as package rdb has it.
type collection[E any] struct {
	noHooks
	// These commands return a page of elements, their number, and one of them.
	scanCommand, countCommand, getCommand string
	// scanWidth is the number of replies for each element of a page. The first is its name, and the last its value.
	scanWidth int

	elements  func(*rdb.Key) *[]E
	encodeAll func(elements []E, compact bool) []byte
	split     func(E) (name, value []byte)
	parse     func(*record) E
	write     func(*lineWriter, E)
	add       func(key, name, value string) []string    // the command that adds an element
	same      func(reply resp.Value, value string) bool // for a reply to getCommand

	// normalize, unless nil, gives a value the same form for all servers.
	normalize func(value []byte) resp.Value
	// checkPage, unless nil, may refuse a page of the source. It returns false if further pages need no check.
	checkPage func(source *pool, key string, page []resp.Value) (bool, error)
}

func (c collection[E]) holds(k *rdb.Key) bool    { return *c.elements(k) != nil }
func (c collection[E]) encode(k *rdb.Key) []byte { return c.encodeAll(*c.elements(k), false) }

func (c collection[E]) readLine(k *fileKey, r *record) error {
	e, kept := c.parse(r), c.elements(k.Key)
	name, value := c.split(e)
	k.count, r.unique = k.count+1, name
	if k.charge(k.budget.Element(name, len(value))); !k.large {
		*kept = append(*kept, e)
	}
	return nil
}

func (c collection[E]) writeLines(j *lineWriter, k *rdb.Key) {
	for _, e := range *c.elements(k) {
		c.write(j, e)
	}
}

func (c collection[E]) build(b *builder, k *fileKey) {
	var done int64
	for e := range elementsOf(k, c.elements(k.Key), c.parse) {
		name, value := c.split(e)
		b.add(c.add(b.key, string(name), string(value))...)
		if done++; done%pageRows == 0 && k.progress != nil {
			k.progress(done)
		}
		if b.err != nil {
			return
		}
	}
}

// walk visits the pages of a value. Redis may return an element twice, and more or fewer than COUNT.
func (c collection[E]) walk(server *pool, key string, visit func(page []resp.Value) error) error {
	for cursor, next := "0", firstRows; ; {
		v, count, err := server.page(next, func(count int) []string {
			return []string{c.scanCommand, key, cursor, "COUNT", strconv.Itoa(count)}
		})
		if err != nil {
			return err
		}
		cursor, next = admin.Plain(v.Elems[0]), admin.NextCount(count, v)
		if err := visit(v.Elems[1].Elems); err != nil || cursor == "0" {
			return err
		}
	}
}

func (c collection[E]) fetch(from *comparer, t *Tally, kind string, k *rdb.Key) error {
	key, check := string(k.Name), c.checkPage != nil
	return from.fetchDumpOrPages(t, kind, k, func(b *builder) error {
		return c.walk(from.source.pool, key, func(page []resp.Value) (err error) {
			if check && len(page) > 0 {
				if check, err = c.checkPage(from.source.pool, key, page); err != nil {
					return err
				}
			}
			for e := range slices.Chunk(page, c.scanWidth) {
				b.add(c.add(b.key, string(e[0].Str), string(e[len(e)-1].Str))...)
			}
			return b.err
		})
	})
}

func (c collection[E]) readFacts(f *facts, server *pool, key string, _ depth) error {
	seen := make(map[uint64]bool)
	return c.walk(server, key, func(page []resp.Value) error {
		for e := range slices.Chunk(page, c.scanWidth) {
			name, value := e[0], e[len(e)-1]
			if c.normalize != nil {
				value = c.normalize(value.Str)
			}
			if hash := xxh3.Hash(name.Str); !seen[hash] {
				seen[hash] = true
				f.note(name, value)
			}
		}
		return nil
	})
}

func (c collection[E]) compare(im *Import, k *fileKey) error {
	n, err := im.target.do(c.countCommand, string(k.Name))
	if err != nil || uint64(n.Int) != k.count {
		return cmp.Or(err, errOtherValue)
	}
	var questions [][]string
	var values []string
	left := k.count
	for e := range elementsOf(k, c.elements(k.Key), c.parse) {
		name, value := c.split(e)
		questions, values = append(questions, []string{c.getCommand, string(k.Name), string(name)}), append(values, string(value))
		if left--; left > 0 && len(values) < taskKeys {
			continue
		}
		replies, err := im.target.doAll(questions...)
		if err != nil || !slices.EqualFunc(replies, values, c.same) {
			return cmp.Or(err, errOtherValue)
		}
		questions, values = nil, nil
	}
	return nil
}

// hashType handles hashes.
type hashType struct{ collection[rdb.Field] }

var hashes = hashType{collection[rdb.Field]{
	scanCommand: "HSCAN", countCommand: "HLEN", getCommand: "HGET", scanWidth: 2, encodeAll: rdb.EncodeHash, checkPage: (*pool).checkFieldTimes,

	elements: func(k *rdb.Key) *[]rdb.Field { return &k.Hash },
	split:    func(f rdb.Field) (name, value []byte) { return f.Name, f.Value },
	parse:    func(r *record) rdb.Field { return rdb.Field{Name: r.Field, Value: r.Value} },
	add:      func(key, name, value string) []string { return []string{"HSET", key, name, value} },
	same:     func(reply resp.Value, value string) bool { return !reply.IsNull() && string(reply.Str) == value },
	write: func(j *lineWriter, f rdb.Field) {
		j.line("field", object{"field": admin.Text(f.Name), "value": admin.Text(f.Value)})
	},
}}

func (hashType) checkLine(r *record) (string, bool) {
	return "a field and a value", r.Field != nil && r.Value != nil
}

func (h hashType) fetch(c *comparer, t *Tally, kind string, k *rdb.Key) error {
	if err := h.collection.fetch(c, t, kind, k); !errors.Is(err, errExpiringFields) {
		return err
	}
	return c.load(t, &rdb.Key{Name: k.Name, Skipped: rdb.ExpiringHash})
}

func (hashType) repeatable(name string, _ []string) bool {
	return name == "HSET" || name == "HMSET" || name == "HSETNX" || name == "HDEL"
}

// emulate replaces two commands that Millrace lacks:
//
//	HSETEX key [KEEPTTL] FIELDS n field value …    HSET; Redis also sends it for an HINCRBYFLOAT
//	HGETDEL key FIELDS n field …                   HDEL; Redis sends that by itself, but Valkey does not
func (hashType) emulate(r *round, name string, args []string) (bool, error) {
	switch {
	case name == "HSETEX" && len(args) > 5 && strings.EqualFold(args[2], "FIELDS"):
		return true, r.take(append([]string{"HSET", args[1]}, args[4:]...))
	case name == "HSETEX" && len(args) > 6 && strings.EqualFold(args[2], "KEEPTTL") && strings.EqualFold(args[3], "FIELDS"):
		return true, r.take(append([]string{"HSET", args[1]}, args[5:]...))
	case name == "HGETDEL" && len(args) > 4:
		return true, r.take(append([]string{"HDEL", args[1]}, args[4:]...))
	}
	return false, nil
}

// errExpiringFields ends the copy of a hash of which a field has a time to live.
var errExpiringFields = errors.New("a field of the hash has a time to live")

// checkFieldTimes returns errExpiringFields if a field in a page of a hash has a time to live. possible is false for a
// server whose fields cannot have one.
func (p *pool) checkFieldTimes(key string, page []resp.Value) (possible bool, err error) {
	words := []string{"HPTTL", key, "FIELDS", fmt.Sprint(len(page) / 2)}
	for pair := range slices.Chunk(page, 2) {
		words = append(words, string(pair[0].Str))
	}
	times, err := p.do(words...)
	switch {
	case admin.Refused(err, "ERR unknown command", "ERR 'hpttl' needs feature level"): // the second is Millrace during an upgrade
		return false, nil
	case slices.ContainsFunc(times.Elems, func(ms resp.Value) bool { return ms.Int >= 0 }):
		return true, errExpiringFields
	}
	return true, err
}

// compareFieldTimes returns the verdict on a key whose value is the same on both sides. A hash that the import had copied
// before one of its fields got a time to live differs, because the copy would keep that field for ever.
func (c *comparer) compareFieldTimes(key string, there *facts) (verdict, error) {
	if !c.fieldsExpire || there.kind != "hash" {
		return verdict{kind: equal}, nil
	}
	err := hashes.walk(c.source.pool, key, func(page []resp.Value) (err error) {
		if len(page) > 0 {
			_, err = c.source.checkFieldTimes(key, page)
		}
		return err
	})
	if errors.Is(err, errExpiringFields) {
		return verdict{different, err.Error()}, nil
	}
	return verdict{kind: equal}, err
}

// setType handles sets.
type setType struct{ collection[[]byte] }

var sets = setType{collection[[]byte]{
	scanCommand: "SSCAN", countCommand: "SCARD", getCommand: "SISMEMBER", scanWidth: 1, encodeAll: rdb.EncodeSet,

	elements: func(k *rdb.Key) *[][]byte { return &k.Set },
	split:    func(member []byte) (name, value []byte) { return member, nil },
	parse:    func(r *record) []byte { return r.Member },
	add:      func(key, name, _ string) []string { return []string{"SADD", key, name} },
	same:     func(reply resp.Value, _ string) bool { return reply.Int == 1 },
	write:    func(j *lineWriter, name []byte) { j.line("set_member", object{"member": admin.Text(name)}) },
}}

func (setType) checkLine(r *record) (string, bool)      { return "a member", r.Member != nil }
func (setType) repeatable(name string, _ []string) bool { return name == "SADD" || name == "SREM" }

// emulate replaces SMOVE, which Redis sends only if the member was there.
func (setType) emulate(r *round, name string, args []string) (bool, error) {
	if name != "SMOVE" || len(args) != 4 {
		return false, nil
	}
	r.step(args[1], "SREM", args[1], args[3])
	r.step(args[2], "SADD", args[2], args[3])
	return true, nil
}

// zsetType handles sorted sets. The value of a member is its score, as text.
type zsetType struct{ collection[rdb.Member] }

var sortedSets = zsetType{collection[rdb.Member]{
	scanCommand: "ZSCAN", countCommand: "ZCARD", getCommand: "ZSCORE", scanWidth: 2, encodeAll: rdb.EncodeZSet,

	elements: func(k *rdb.Key) *[]rdb.Member { return &k.ZSet },
	split: func(m rdb.Member) (name, value []byte) {
		if m.Text == nil { // it is from an RDB file
			return m.Name, resp.AppendDouble(nil, m.Score)
		}
		return m.Name, m.Text
	},
	parse: func(r *record) rdb.Member {
		return rdb.Member{Name: r.Member, Score: scoreOf(*r.Score), Text: []byte(*r.Score)}
	},
	add:  func(key, name, score string) []string { return []string{"ZADD", key, score, name} },
	same: func(reply resp.Value, score string) bool { return scoreOf(string(reply.Str)) == scoreOf(score) },
	write: func(j *lineWriter, m rdb.Member) {
		j.line("member", object{"member": admin.Text(m.Name), "score": string(m.Text)})
	},
	// Versions print scores differently, and -0 as 0.
	normalize: func(score []byte) resp.Value { return resp.Int(int64(math.Float64bits(scoreOf(string(score)) + 0))) },
}}

// scoreOf returns the number in a text, or NaN.
func scoreOf(text string) float64 {
	if score, err := strconv.ParseFloat(text, 64); err == nil {
		return score
	}
	return math.NaN()
}

func (zsetType) checkLine(r *record) (string, bool) {
	return "a member and a score", r.Member != nil && r.Score != nil
}

func (z zsetType) readLine(k *fileKey, r *record) error {
	if math.IsNaN(scoreOf(*r.Score)) {
		return fmt.Errorf("the score %.40q is not a number", *r.Score)
	}
	return z.collection.readLine(k, r)
}

func (zsetType) repeatable(name string, args []string) bool {
	return name == "ZREM" || name == "ZADD" && !hasOption(args, "INCR")
}
