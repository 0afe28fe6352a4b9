package streams

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// policy is what XCFGSET has set for the entries of a stream, with what its rules need to know. It is in the head,
// and only there while something is set, or for the sake of lags (Tx.noteGaps). retention.go applies it.
//
//	+----------------+------------------+-----------------+-------------------------+
//	| own: a ruleSet | given: a ruleSet | trimmed uvarint | trimmedPending uvarint  |
//	| sizes (retention_sizes.go) | ages (retention_ages.go)                         |
//	| only if own or given has a local limit: local (retention_local.go)            |
//	+-------------------------------------------------------------------------------+
//
// A head of version 4 without a policy has a zero in its place.
type policy struct {
	ruleSet         // in force: own, and given where own has nothing
	own     ruleSet // set by XCFGSET
	given   ruleSet // of the rule of stream-policies that fits the name

	trimmed        uint64 // entries that the policy has deleted
	trimmedPending uint64 // pending entries that were deleted with them

	sizes sizesHead
	ages  agesHead
	local localHead

	noted bool // in memory only: whether it is in Tx.ruled
}

// ruleSet holds the rules of a policy.
//
//	+--------+----------------+------------------+------------------+-------------------+---------+
//	| u8 = 1 | maxLen uvarint | maxBytes uvarint | maxAgeMS uvarint | fullBytes uvarint | refs u8 |
//	| u8 = 2 | the same, and then: localBytes uvarint, localAgeMS uvarint                         |
//	+--------+------------------------------------------------------------------------------------+
//
// Version 2 is written only if a local limit is set, which needs level 3.
type ruleSet struct {
	maxLen    limit // entries
	maxBytes  limit // of the entries; see chunk.size
	maxAgeMS  limit
	fullBytes limit     // bytes at which XADD is refused
	refs      refChoice // how trims treat the groups

	localBytes, localAgeMS limit // beyond which entries become cold; see retention_local.go
}

// The versions of a ruleSet.
const (
	rulesVersion      = 1
	rulesVersionLocal = 2
)

// refChoice is a refPolicy plus 1, or 0 if none was set. Then it is delRef.
type refChoice byte

func (c refChoice) policy() refPolicy {
	if c == 0 {
		return delRef
	}
	return refPolicy(c - 1)
}

// limit is a number that XCFGSET sets: 0 if it was not set, 1 for OFF, and otherwise the number plus 2.
type limit uint64

const limitOff limit = 1

// allOff are the rules under which an import fills a stream. They delete nothing.
var allOff = ruleSet{maxLen: limitOff, maxBytes: limitOff, maxAgeMS: limitOff, fullBytes: limitOff}

// get returns the number, and whether there is one.
func (l limit) get() (n uint64, ok bool) {
	if l <= limitOff {
		return 0, false
	}
	return uint64(l) - 2, true
}

// value returns the number as a reply, or null if there is none.
func (l limit) value() resp.Value {
	if n, ok := l.get(); ok {
		return resp.Int(int64(n))
	}
	return resp.Null()
}

// empty reports whether nothing is set.
func (p *policy) empty() bool { return p.own == ruleSet{} && p.given == ruleSet{} }

// combine finds out which rules are in force.
func (p *policy) combine() {
	p.ruleSet = p.own
	for _, o := range limitOptions {
		if f := o.field(&p.ruleSet); *f == 0 {
			*f = *o.field(&p.given)
		}
	}
	if p.refs == 0 {
		p.refs = p.given.refs
	}
}

// keepsUnacked reports whether TRIM-REFS ACKED is in force. p may be nil.
func (p *policy) keepsUnacked() bool { return p != nil && p.refs.policy() == ackedRef }

// with returns a copy of p, which may be nil, under another rule of stream-policies.
func (p *policy) with(given ruleSet) *policy {
	var q policy
	if p != nil {
		q = *p
	}
	q.given = given
	q.combine()
	return &q
}

// sized reports whether a rule or tiering needs the bytes of the stream h.
func (p *policy) sized(h *Head) bool {
	return max(p.maxBytes, p.fullBytes, p.localBytes, p.localAgeMS) > limitOff || h.usesBucket()
}

// append writes p, which may be nil.
func (p *policy) append(b []byte) []byte {
	if p == nil {
		return append(b, 0)
	}
	b = p.given.append(p.own.append(b))
	b = binary.AppendUvarint(binary.AppendUvarint(b, p.trimmed), p.trimmedPending)
	if b = p.ages.append(p.sizes.append(b)); p.hasLocal() {
		b = p.local.append(b)
	}
	return b
}

func (s *ruleSet) append(b []byte) []byte {
	version := byte(rulesVersion)
	if s.hasLocal() {
		version = rulesVersionLocal
	}
	b = append(b, version)
	for _, l := range [...]limit{s.maxLen, s.maxBytes, s.maxAgeMS, s.fullBytes} {
		b = binary.AppendUvarint(b, uint64(l))
	}
	if b = append(b, byte(s.refs)); s.hasLocal() {
		b = keyspace.AppendUvarints(b, uint64(s.localBytes), uint64(s.localAgeMS))
	}
	return b
}

// rules returns the stream's own rules for DUMP, or nil if there are none. It leaves the local limits out, because
// a payload may go to a cluster without a bucket.
func (p *policy) rules() []byte {
	if p == nil || p.own.withoutLocal() == (ruleSet{}) {
		return nil
	}
	return new(p.own.withoutLocal()).append(nil)
}

// parseRules reads rules from a payload, and reports whether XCFGSET could have set them.
func parseRules(b []byte) (s ruleSet, ok bool) {
	if b == nil {
		return s, true
	}
	r := keyspace.NewReader(b)
	s = readRules(&r, r.U8())
	for _, o := range limitOptions {
		if n, set := o.field(&s).get(); set && (n > maxInt64 || int64(n) < o.min || int64(n) > o.max) {
			return s, false
		}
	}
	return s, r.Done()
}

func readPolicy(r *keyspace.Reader) *policy {
	version := r.U8()
	if version == 0 {
		return nil
	}
	p := &policy{own: readRules(r, version)}
	p.given = readRules(r, r.U8())
	p.combine()
	p.trimmed, p.trimmedPending = r.Uvarint(), r.Uvarint()
	p.sizes, p.ages = readSizes(r), readAges(r)
	if p.hasLocal() {
		p.local = readLocal(r)
	}
	return p
}

// readRules reads a ruleSet after its version.
func readRules(r *keyspace.Reader, version byte) (s ruleSet) {
	for _, l := range [...]*limit{&s.maxLen, &s.maxBytes, &s.maxAgeMS, &s.fullBytes} {
		*l = limit(r.Uvarint())
	}
	if s.refs = refChoice(r.U8()); s.refs > 1+refChoice(ackedRef) {
		r.Bad = true
	}
	if version != rulesVersion {
		s.localBytes, s.localAgeMS = limit(r.Uvarint()), limit(r.Uvarint())
		r.Require(version == rulesVersionLocal && s.hasLocal())
	}
	return s
}

func (p *policy) print() string {
	if p == nil {
		return ""
	}
	return fmt.Sprintf(" policy=[maxLen=%d maxBytes=%d maxAgeMS=%d fullBytes=%d refs=%d trimmed=%d,%d bytes=%d upTo=%v ages=%s%s]",
		p.maxLen, p.maxBytes, p.maxAgeMS, p.fullBytes, p.refs, p.trimmed, p.trimmedPending, p.sizes.bytes, p.sizes.upTo, p.ages.print(), p.printLocal())
}

// policyOption is an option of XCFGSET with a number.
type policyOption struct {
	name     string // as XCFGSET and XINFO STREAM … POLICY have it, in capitals
	parse    func([]byte) (int64, bool)
	min, max int64
	rule     string // what the number must be, for the error text
	field    func(*ruleSet) *limit
}

const maxInt64 = 1<<63 - 1

// The bounds of TRIM-MAXAGE.
const (
	minAgeMS = 1000
	maxAgeMS = 3650 * 24 * 3600 * 1000
)

var policyOptions = []policyOption{
	{"TRIM-MAXLEN", command.ParseInt, 0, maxInt64 - 2, "an integer >= 0", func(s *ruleSet) *limit { return &s.maxLen }},
	{"TRIM-MAXBYTES", command.ParseMemory, 1024, maxInt64 - 2, "at least 1024 bytes", func(s *ruleSet) *limit { return &s.maxBytes }},
	{"TRIM-MAXAGE", parseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *ruleSet) *limit { return &s.maxAgeMS }},
	{"FULL-BYTES", command.ParseMemory, 1024, maxInt64 - 2, "at least 1024 bytes", func(s *ruleSet) *limit { return &s.fullBytes }},
}

// limitOptions are all options with a number.
var limitOptions = slices.Concat(policyOptions, localOptions)

// policyChange is what one XCFGSET changes.
type policyChange struct {
	limits  map[string]limit // by the name of the option
	refs    refChoice
	hasRefs bool    // whether TRIM-REFS was given
	compact *string // the field of COMPACT, empty for OFF; nil: it was not given
}

// isPolicyOption reports whether word is an option of a policy.
func isPolicyOption(word []byte) bool {
	name := strings.ToUpper(string(word))
	for i := range limitOptions {
		if limitOptions[i].name == name {
			return true
		}
	}
	return name == "TRIM-REFS"
}

// set reads the value of an option.
func (c *policyChange) set(option, value []byte) *resp.Value {
	name := strings.ToUpper(string(option))
	if _, twice := c.limits[name]; twice || name == "TRIM-REFS" && c.hasRefs {
		e := resp.Err("ERR " + name + " specified multiple times")
		return &e
	}
	if name == "TRIM-REFS" {
		c.hasRefs = true
		if command.IsWord(value, "DEFAULT") {
			return nil
		}
		refs, ok := parseRefPolicy(value)
		if !ok {
			return detail.Got(errPolicyRefs, value)
		}
		c.refs = 1 + refChoice(refs)
		return nil
	}
	if c.limits == nil {
		c.limits = make(map[string]limit)
	}
	for _, o := range limitOptions {
		if o.name != name {
			continue
		}
		n, ok := o.parse(value)
		switch {
		case command.IsWord(value, "DEFAULT"):
			c.limits[name] = 0
		case command.IsWord(value, "OFF"):
			c.limits[name] = limitOff
		case !ok || n < o.min || n > o.max:
			return refuseValue(resp.Err("ERR "+name+" must be OFF, DEFAULT or "+o.rule), name, value)
		default:
			c.limits[name] = limit(n) + 2
		}
	}
	return nil
}

var errPolicyRefs = resp.Err("ERR TRIM-REFS must be KEEPREF, DELREF, ACKED or DEFAULT")

// none reports whether no option of a ruleSet was given.
func (c *policyChange) none() bool { return len(c.limits) == 0 && !c.hasRefs }

// apply changes s.
func (c *policyChange) apply(s *ruleSet) {
	for _, o := range limitOptions {
		if l, ok := c.limits[o.name]; ok {
			*o.field(s) = l
		}
	}
	if c.hasRefs {
		s.refs = c.refs
	}
}

// changePolicy changes the stream's own rules.
func (tx *Tx) changePolicy(h *Head, c *policyChange) error {
	if c.compact != nil {
		if err := tx.compactBy(h, *c.compact); err != nil {
			return err
		}
	}
	if c.none() {
		return nil
	}
	p := h.policy
	if p == nil {
		p = &policy{}
	}
	c.apply(&p.own)
	if c.hasLocal() {
		p.local.expiring = false
	}
	return tx.setPolicy(h, p)
}

// setPolicy gives h the policy p, of which own or given has changed. The work that follows from it begins at once.
func (tx *Tx) setPolicy(h *Head, p *policy) error {
	if p.empty() && !h.usesBucket() {
		waited := tx.compactionWaits(h)
		h.policy = nil
		tx.dirty(h)
		if p.withoutLocal() != allOff { // the rules that were in force
			tx.noteGaps(h)
		}
		if waited {
			return tx.wake(h, tx.NowMS)
		}
		return nil // a last _DUE takes h off the agenda
	}
	p.combine()
	h.policy = p
	p.start(h, tx.NowMS)
	if tx.Level >= level.Three && p.sized(h) && h.Chunks <= 1 && !h.usesBucket() { // so that FULL-BYTES holds from the first entry of a new stream on
		p.sizes = sizesHead{bytes: h.Tail.size(), upTo: MaxID}
	}
	tx.dirty(h)
	return tx.wake(h, tx.NowMS)
}

// start begins or ends to note the sizes and ages of entries.
func (p *policy) start(h *Head, nowMS int64) {
	if !p.sized(h) {
		p.sizes = sizesHead{}
	}
	p.startLocal(h, nowMS)
	if p.maxAgeMS <= limitOff {
		p.ages = agesHead{}
	} else if !p.ages.on {
		p.ages.start(h, nowMS)
	}
}

// policyFields returns the reply of XINFO STREAM key POLICY. p is the policy of h, or an empty one.
func (tx *Tx) policyFields(h *Head, p *policy) resp.Value {
	var out []resp.Value
	own := []resp.Value{}
	for _, o := range policyOptions {
		name, v := strings.ToLower(o.name), o.field(&p.ruleSet).value()
		if *o.field(&p.own) != 0 {
			own = append(own, resp.BulkString(name))
		}
		out = append(out, resp.BulkString(name), v)
	}
	if p.own.refs != 0 {
		own = append(own, resp.BulkString("trim-refs"))
	}
	for _, o := range localOptions {
		if *o.field(&p.own) != 0 {
			own = append(own, resp.BulkString(strings.ToLower(o.name)))
		}
	}
	refs := [...]string{keepRef: "KEEPREF", delRef: "DELREF", ackedRef: "ACKED"}[p.refs.policy()]
	bytes, next := resp.Null(), resp.Null()
	if p.sizes.complete() {
		bytes = resp.Int(int64(p.sizes.bytes))
	}
	if h.AgendaMS != 0 {
		next = resp.Int(h.AgendaMS)
	}
	c, suspended := h.compaction, []resp.Value(nil)
	if tx.Level >= level.Three && c.field != "" && (p.keepsUnacked() || h.usesBucket()) {
		c, suspended = compaction{}, []resp.Value{resp.BulkString("compact-suspended"), resp.BulkString(c.field)}
	}
	out = append(out,
		resp.BulkString("trim-refs"), resp.BulkString(refs),
		resp.BulkString("compact"), textOrNull(c.field),
		resp.BulkString("own"), resp.Array(own...),
		resp.BulkString("bytes"), bytes,
		resp.BulkString("trimmed"), resp.Int(int64(p.trimmed)),
		resp.BulkString("trimmed-pending"), resp.Int(int64(p.trimmedPending)),
		resp.BulkString("expiring"), resp.Int(int64(h.ends.count)),
		resp.BulkString("scheduled"), resp.Int(int64(h.sched.count)),
		resp.BulkString("scheduled-bytes"), resp.Int(int64(h.sched.bytes)),
		resp.BulkString("fence"), numberOrNull(h.Fence),
		resp.BulkString("walk"), yesOrNo(c.walking || p.sized(h) && !p.sizes.complete()),
		resp.BulkString("next-step-ms"), next)
	if tx.Level >= level.Three {
		out = append(out, p.tierFields(h)...)
	}
	return resp.Map(append(out, suspended...)...)
}
