package streams

import (
	"bytes"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/rdb"
)

// holder is a stream that has entries of an exported stream, with the Tx that can read them.
type holder struct {
	tx *Tx
	h  *Head
}

// exportStream returns all of the stream h but its entries, and the streams that hold these.
func (tx *Tx) exportStream(h *Head) (*rdb.Stream, []holder, error) {
	if h.isRoot() {
		return tx.exportPartitioned(h)
	}
	d := tx.newDumper(h, rdb.Budget{Left: math.MaxInt})
	if err := tx.exportPolicy(h, d.out); err != nil {
		return nil, nil, err
	}
	s, err := d.rest()
	return s, []holder{{tx, h}}, err
}

// exportPolicy gives s the rules of h. The local limits stay behind, because they suit only the disks of this cluster.
func (tx *Tx) exportPolicy(h *Head, s *rdb.Stream) error {
	p, err := tx.shownPolicy(h)
	if err != nil {
		return err
	}
	own, inherited := p.own.withoutLocal(), p.inherited().withoutLocal()
	if tx.Level < level.ExportsKeepInheritance {
		own, inherited = p.withoutLocal(), ruleSet{}
	}
	s.Policy, s.Inherited, s.Tiered = own.encoded(), inherited.encoded(), h.policy.localRules(h).tiers()
	return nil
}

// inherited returns the rules that are in force only because of stream-policies.
func (p *policy) inherited() ruleSet {
	rules := p.given
	for _, o := range limitOptions {
		if *o.field(&p.own) != 0 {
			*o.field(&rules) = 0
		}
	}
	if p.own.refs != 0 {
		rules.refs = 0
	}
	return rules
}

// encoded returns s for an rdb.Stream, or nil if s is empty.
func (s *ruleSet) encoded() []byte {
	if *s == (ruleSet{}) {
		return nil
	}
	return s.append(nil)
}

// InheritedBy returns the options that the exported stream s has from stream-policies.
func InheritedBy(s *rdb.Stream) Options { return RetentionOf(&rdb.Stream{Policy: s.Inherited}) }

// SetInherited is the reverse of InheritedBy. It refuses the values that XCFGSET refuses.
func SetInherited(s *rdb.Stream, o Options) error {
	var rules rdb.Stream
	err := SetRetention(&rules, o)
	s.Inherited = rules.Policy
	return err
}

// RuleFor returns the options that a value of stream-policies gives to the stream name, without the local limits.
func RuleFor(policies string, name []byte) Options {
	rules, _ := parsePolicies([]byte(policies)) // a server has accepted them
	return RetentionOf(&rdb.Stream{Policy: new(ruleFor(rules, name)).encoded()})
}

// exportChunks yields the entries of holders in chunks of Redis's usual size. It notes one deadline of an entry in s, if there is any.
// It returns an error unless it finds as many entries as s counts, because a file with a gap looks complete.
func exportChunks(name []byte, holders []holder, s *rdb.Stream, yield func(*rdb.Chunk) bool) error {
	c, more, found := new(rdb.Chunk), true, uint64(0)
	err := walkMerged(holders, func(id ID, raw []byte) (bool, error) {
		found++
		words, err := entryWords(bytes.Clone(raw))
		if err != nil {
			return false, err
		}
		if atMS := endOf(raw); atMS != 0 && s.Ends == nil {
			s.Ends = []rdb.End{{ID: rdb.ID(id), AtMS: atMS}}
		}
		c.Entries, c.Bytes = append(c.Entries, rdb.Entry{ID: rdb.ID(id), Words: words, EndMS: endOf(raw)}), c.Bytes+len(raw)
		c.ID = c.Entries[0].ID
		if len(c.Entries) == keyspace.DefaultChunkMaxEntries || c.Bytes >= keyspace.DefaultChunkMaxBytes {
			more, c = yield(c), new(rdb.Chunk)
		}
		return more, nil
	})
	switch {
	case err != nil || !more:
		return err
	case found != s.Length:
		return fmt.Errorf("stream: %q counts %d entries, and the export has found %d", name, s.Length, found)
	case len(c.Entries) > 0:
		yield(c)
	}
	return nil
}

// export fills in out with the stream h. The entries are read only when the caller ranges over out.Chunks.
func (tx *Tx) export(h *Head, out *rdb.Key, walkErr *error) error {
	s, holders, err := tx.exportStream(h)
	out.Stream = s
	out.Chunks = func(yield func(*rdb.Chunk) bool) {
		if *walkErr == nil {
			*walkErr = exportChunks(h.Name, holders, s, yield)
		}
	}
	return err
}
