package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/resp"
)

// Partitioning is XPART INFO. If the user may not run that, only Count, Cut and Keyless are set.
type Partitioning struct {
	Count      int         `json:"count"`
	Field      Text        `json:"field,omitempty"`
	Version    int64       `json:"version,omitempty"`
	State      string      `json:"state,omitempty"` // ready or changing
	Partitions []Partition `json:"partitions,omitempty"`
	// Origin has the entries from before a CONVERT, whose IDs are those up to Cut. It is nil once they are gone.
	Origin *Partition `json:"origin,omitempty"`
	Cut    string     `json:"cut,omitempty"`
	// Keyless is the number of entries that were added without Field.
	Keyless int64 `json:"keyless,omitempty"`
}

// Partition is one partition of a stream.
type Partition struct {
	Number  int64  `json:"number"`
	Name    Text   `json:"name"`
	Shard   uint32 `json:"shard"`
	Entries int64  `json:"entries"`
	// WaitingGroups deliver nothing from this partition until they have caught up in the one that had its keys before a SCALE.
	WaitingGroups int64 `json:"waiting_groups"`
}

// partitioning describes the partitions of the stream with this reply to XINFO STREAM POLICY. It returns nil for an ordinary stream.
func (c *Conn) partitioning(key string, policy resp.Value) (*Partitioning, error) {
	count := int(Field(policy, "partitions").Int)
	if count == 0 {
		return nil, nil
	}
	cut := string(Field(policy, "origin-cut").Str)
	keyless := Field(policy, "keyless").Int
	v, err := c.Do("XPART", "INFO", key)
	if Refused(err, "NOPERM") {
		return &Partitioning{Count: count, Cut: cut, Keyless: keyless}, nil
	}
	rows := each(Field(v, "partitions"), partitionOf)
	p := &Partitioning{max(count, len(rows)), Text(Field(v, "field").Str), Field(v, "version").Int, Plain(Field(v, "state")), rows, nil, cut, keyless}
	if origin := Field(v, "origin"); len(origin.Elems) > 0 {
		p.Origin = new(partitionOf(origin))
	}
	return p, err
}

func partitionOf(p resp.Value) Partition {
	return Partition{Field(p, "number").Int, Text(Field(p, "name").Str), uint32(Field(p, "shard").Int), Field(p, "length").Int, Field(p, "waiting-groups").Int}
}

// WithOrigin returns the partitions, and then the origin if there is one.
func (p *Partitioning) WithOrigin() []Partition {
	if p.Origin == nil {
		return p.Partitions
	}
	return append(slices.Clip(p.Partitions), *p.Origin)
}

// Partitioned reports whether key is a partitioned stream. It is false if the node does not tell, as for a user without XINFO.
func (c *Conn) Partitioned(key string) bool {
	policy, _ := c.Do("XINFO", "STREAM", key, "POLICY")
	return Field(policy, "partitions").Int > 0
}

// Facts describes the partitioning line by line. There is no line if p is nil.
func (p *Partitioning) Facts() []Fact {
	var f facts
	if p != nil {
		f.add(true, "partitions", strconv.Itoa(p.Count)+textIf(p.State == "changing", " (a change is under way)"))
		f.add(p.Field != "", "partitioned by", p.Field.String())
		f.add(p.Keyless > 0, "without the field", Counted(p.Keyless, "entry")+" so far, all in partition 0")
		f.add(p.Cut != "", "origin", "partition 256 has the entries from before the conversion, up to "+p.Cut)
	}
	return f
}

// beyond returns bounds for the number of entries that go if the stream, or each of its partitions, keeps so many.
func (s *StreamInfo) beyond(keep int64) (least, most int64) {
	p, most := s.Partitioning, max(s.Entries-keep, 0)
	switch {
	case p == nil || most == 0:
		return most, most
	case len(p.Partitions) == 0 && p.Cut != "":
		return max(s.Entries-keep*int64(p.Count+1), 0), most
	case len(p.Partitions) == 0:
		return max(s.Entries-keep*int64(p.Count), 0), most
	}
	for _, part := range p.Partitions {
		least += max(part.Entries-keep, 0)
	}
	if p.Origin == nil {
		return least, least
	}
	old := max(p.Origin.Entries-keep, 0)
	if least > 0 { // from level 5 on, a partition's first trim removes the entries from before the conversion
		return least + old, least + p.Origin.Entries
	}
	return old, old
}

// maxPartitions is the bound of XPART. A plan checks it, so that a dry run does not promise a change that the node refuses.
const maxPartitions = 256

// CheckPartitions returns an error unless a stream can have n partitions.
func CheckPartitions(n int) error {
	if n < 1 || n > maxPartitions {
		return fmt.Errorf("a stream has 1 to %d partitions", maxPartitions)
	}
	return nil
}

// PlanPartitioned plans to create a stream with n partitions, among which the value of a field chooses.
func PlanPartitioned(key string, n int, field string) Plan {
	effect := fmt.Sprintf("Creates a stream with %s, unless it exists. Entries with the same %v stay in order.", Counted(int64(n), "partition"), Text(field))
	return Plan{[]string{"XPART", "CREATE", key, strconv.Itoa(n), "BY", field}, effect}
}

// lostByConvert names the commands that work on an ordinary stream only, and the differences that can lose work.
const lostByConvert = `From then on it refuses:
  - XADD with an ID, IFLAST or FENCE
  - XSETID, XFENCE, XACKADD, XIDMPRECORD and XSCHED SET
  - the options ENTRIESREAD and LASTID
  - RENAME, COPY, DUMP, WATCH and EXPIRE
  - stream commands in scripts
  - reads, XGROUP and DEL in a transaction
  - a transaction that also writes other keys, such as with HSET, even under one {tag}
These will differ, so check your programs:
  - An ID from XADD or XREADGROUP is no cursor: a lower one may follow.
  - XREADGROUP may answer less than COUNT while more wait, and IDs that do not rise.
  - A cap leaves gaps: one partition drops entries while another keeps older ones.
  - DEAD-PAUSE and IDMP-MAXSIZE count for each partition.`

// PlanConvert plans to give an ordinary stream n partitions, among which the value of a field chooses. It finds the usual
// refusals. It looks for a repeating entry among the next 10,000 scheduled ones, and not for other senders of dead letters.
func (c *Conn) PlanConvert(key string, n int, field string) (Plan, error) {
	s, err := c.Stream(key)
	if err != nil {
		return Plan{}, err
	}
	plan := Plan{Words: []string{"XPART", "CONVERT", key, strconv.Itoa(n), "BY", field}}
	if p := s.Partitioning; p != nil {
		plan.Effect = "Changes nothing: the stream has " + Counted(int64(p.Count), "partition") + " already."
		return plan, nil
	}
	family, err := c.checkFamily(key, field)
	if err != nil {
		return Plan{}, err
	}
	var letters []string
	for _, name := range family {
		letters = append(letters, Text(name).String())
	}
	plan.Effect = joined("\n",
		fmt.Sprintf("Gives the stream %s by %v, for good. It keeps %s and %s.",
			Counted(int64(n), "partition"), Text(field), Counted(s.Entries, "entry"), Counted(s.Groups, "group")),
		textIf(letters != nil, "Its dead letters in "+strings.Join(letters, ", ")+" are converted too."),
		lostByConvert,
		fmt.Sprintf("Entries stay in order only for each %v.", Text(field)),
		"MAXLEN and the limits of entries and bytes will count for each partition, so up to",
		fmt.Sprintf("%d times as many may stay. The present entries go when a partition reaches its cap.", n+1),
		"MAX-PENDING and RATE will hold for all partitions together. Before feature level 5,",
		"each partition gets a fixed share of them, and no cap removes the present entries.")
	return plan, nil
}

// maxLetterStreams is the number of streams that a CONVERT takes along with the first.
const maxLetterStreams = 31

// checkFamily returns the names of all streams to which the dead letters of key lead, or an error if one of them or key cannot be converted.
func (c *Conn) checkFamily(key, field string) (letters []string, err error) {
	for family, i := []string{key}, 0; i < len(family); i++ {
		cause, next, err := c.obstacleIn(family[i], field)
		switch {
		case err != nil:
			return nil, err
		case cause != "":
		case slices.ContainsFunc(next, func(name string) bool { return slices.Contains(family, name) }):
			cause = "sends dead letters to a stream that has another sender, or in a circle"
		case len(letters)+len(next) > maxLetterStreams:
			cause = "leads to too many streams of dead letters"
		}
		if cause != "" {
			subject := textIf(i == 0, "it") + textIf(i > 0, "its stream of dead letters "+Text(family[i]).String())
			return nil, fmt.Errorf("the stream %v cannot be converted, because %s %s", Text(key), subject, cause)
		}
		family = append(family, next...)
		letters = family[1:]
	}
	return letters, nil
}

// obstacleIn returns why the value at key cannot have partitions, or else the streams that take its dead letters. It finds
// nothing in a missing value, and in one that the user may not see.
func (c *Conn) obstacleIn(key, field string) (cause string, letters []string, err error) {
	s, err := c.Stream(key)
	switch {
	case Refused(err, "ERR no such key", "NOPERM"):
		return "", nil, nil
	case Refused(err, "WRONGTYPE"), s.Partitioning != nil:
		return "is no ordinary stream", nil, nil
	case err != nil:
		return "", nil, err
	}
	groups, errGroups := c.Do("XINFO", "GROUPS", key, "POLICY")
	ttl, errTTL := c.Do("PTTL", key)
	scheduled, errScheduled := c.Schedules(key, "", int(min(s.Retention.Scheduled, maxSteps)))
	for _, err := range []error{errGroups, errTTL, errScheduled} {
		if err != nil && !Refused(err, "NOPERM") {
			return "", nil, err
		}
	}
	switch {
	case s.Retention.Fence != 0:
		return "has a fence", nil, nil
	case s.Retention.Compact != "":
		return "has COMPACT", nil, nil
	case ttl.Int > 0:
		return "has a time to live", nil, nil
	case slices.ContainsFunc(scheduled, func(e Scheduled) bool { return e.Name != "" }):
		return "has a repeating entry", nil, nil
	}
	for _, row := range groups.Elems {
		var g Group
		g.setLimits(row)
		by, name := cmp.Or(string(g.Fair), string(Field(row, "ordered").Str), field), Text(Field(row, "name").Str)
		if by != field {
			return fmt.Sprintf("has the group %v, which is ordered or fair by another field", name), nil, nil
		}
		if dead := string(Field(row, "dead-letter").Str); dead != "" && !slices.Contains(letters, dead) {
			letters = append(letters, dead)
		}
	}
	return "", letters, nil
}

// PlanScale plans to give a partitioned stream n partitions.
func (c *Conn) PlanScale(key string, n int) (Plan, error) {
	s, err := c.Stream(key)
	if err != nil {
		return Plan{}, err
	}
	if s.Partitioning == nil {
		return Plan{}, fmt.Errorf("the stream %v has no partitions: millrace stream convert gives it some", Text(key))
	}
	plan, now := Plan{Words: []string{"XPART", "SCALE", key, strconv.Itoa(n)}}, s.Partitioning.Count
	switch {
	case n%now != 0:
		return Plan{}, fmt.Errorf("the stream has %d partitions, and can only grow to a multiple of that", now)
	case n == now:
		plan.Effect = "Changes nothing: the stream has " + Counted(int64(n), "partition") + " already."
	default:
		plan.Effect = fmt.Sprintf("Grows the stream from %d to %d partitions, for good. A group reads a new partition once it has caught up in the old one.", now, n)
	}
	return plan, nil
}

// Ordered returns p, a plan of PlanCreate, for a group that is ordered by a field. If field is empty, it returns p.
func (p Plan) Ordered(field string) Plan {
	if field == "" {
		return p
	}
	words := append(slices.Clip(p.Words), "ORDERED", field)
	return Plan{words, fmt.Sprintf("%s Of the entries with the same %v, one at a time is pending.", p.Effect, Text(field))}
}

// OrderFacts describes the order of a group, its limits, its waits and its losses line by line. An ordinary group has no line.
func (g *Group) OrderFacts() []Fact {
	var f facts
	f.add(g.Ordered != "", "ordered by", g.Ordered.String())
	f.add(g.Fair != "", "fair by", g.Fair.String())
	f.add(g.Keyless > 0, "without the field", Counted(g.Keyless, "entry")+" so far, all under one key")
	f.add(g.Ordered != "" || g.Fair != "", "parked", strconv.FormatInt(g.Parked, 10))
	f.add(g.KeyPending > 0, "key pending", Number(g.KeyPending))
	f.add(g.MaxPending > 0, "max pending", Number(g.MaxPending))
	f.add(g.RateLimit > 0, "rate", Number(g.RateLimit)+" in "+millis(g.RatePeriodMS))
	f.add(g.HeldBy != "", "held back by", g.HeldBy+textIf(g.Partitions > 1, ", in at least one partition"))
	f.add(g.WaitingPartitions > 0, "waits in", Counted(int64(g.WaitingPartitions), "partition")+", until it has caught up in the older ones")
	f.add(g.FilterFailures > 0, "filter failed on", Counted(g.FilterFailures, "entry"))
	f.add(g.Missed > 0, "missed", Counted(g.Missed, "entry")+", trimmed or expired")
	return f
}

// RetentionFacts is Retention.Facts, with further lines for a partitioned stream.
func (s *StreamInfo) RetentionFacts() []Fact {
	f := facts(s.Retention.Facts())
	f.add(s.limitsEach(&s.Retention), "limits apply to", "each partition")
	f.add(s.Partitioning != nil && s.Retention.DeleteEmptyMS > 0, "stays when empty", "because it is partitioned")
	return f
}

// limitsEach reports whether s is partitioned, and r limits entries or bytes.
func (s *StreamInfo) limitsEach(r *Retention) bool {
	return s.Partitioning != nil && (r.MaxEntries != nil || r.MaxBytes > 0 || r.FullBytes > 0 || r.LocalMaxBytes > 0)
}
