package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/internal/format/database"
	"millrace/resp"
)

// ErrNoLetterStream is the error for the dead letters of a group without DEAD-LETTER.
var ErrNoLetterStream = errors.New("the group has no stream for dead letters: millrace retry set gives it one with --dead-letter")

// letterSource is the group that has made a dead letter.
type letterSource struct{ stream, group Text }

// sourceOf returns the group of the entry e in the stream dead. If a brief Conn may have cut the names, it reads the entry again.
func (c *Conn) sourceOf(dead string, e *Entry) (letterSource, error) {
	from := sourceIn(dead, e)
	if !e.Cut || len(e.Fields) < BriefElems/2 && max(len(from.stream), len(from.group)) < briefLeast {
		return from, nil
	}
	v, err := c.Do("XRANGE", dead, e.ID, e.ID)
	whole := entryOf(at(v, 0))
	return sourceIn(dead, &whole), err
}

// sourceIn returns the group that a letter names. A letter leaves out the prefix of a numbered database, so its stream gets
// the prefix of the key beside, which is in the same database.
func sourceIn(beside string, e *Entry) letterSource {
	return letterSource{Text(database.Of([]byte(beside)).Key([]byte(e.Get("_dead-stream")))), e.Get("_dead-group")}
}

// EachLetter calls visit with the dead letters of a group, the oldest first, until visit returns false. It returns their stream.
func (c *Conn) EachLetter(key, group string, visit func(Entry) bool) (dead string, err error) {
	return c.eachLetter(key, group, "+", visit)
}

func (c *Conn) eachLetter(key, group, upTo string, visit func(Entry) bool) (dead string, err error) {
	r, err := c.Retry(key, group)
	if dead = string(r.DeadLetter); dead == "" {
		return "", cmp.Or(err, ErrNoLetterStream)
	}
	for e, err := range c.Walk(dead, "-", upTo, Page, false) {
		if err != nil {
			return dead, err
		}
		if from, err := c.sourceOf(dead, &e); err != nil || from == (letterSource{Text(key), Text(group)}) && !visit(e) {
			return dead, err
		}
	}
	return dead, nil
}

// Depth counts the dead letters of one group that are neither replayed nor deleted.
type Depth struct {
	LetterStream Text  `json:"letter_stream"` // empty if the group has none
	Waiting      int64 `json:"waiting"`
	// Exact is false if Waiting is only a lower bound: the stream was too long to read, or the user may not read it.
	Exact bool `json:"waiting_exact"`
}

// WaitingText returns the number of letters for people to read: "17", "at least 10,000" or "unknown".
func (d Depth) WaitingText() string {
	switch {
	case d.Exact:
		return Number(d.Waiting)
	case d.Waiting == 0:
		return "unknown"
	}
	return "at least " + Number(d.Waiting)
}

// DeadGroup is a group with its present dead letters.
type DeadGroup struct {
	Group
	Depth
}

// depthsFor bounds the time for the depths of all groups. Those that are left have an unknown depth.
const depthsFor = 3 * time.Second

// DeadDepth counts the dead letters of a group. Groups may share a stream of letters, so it has to read them: up to 10,000, for a second.
func (c *Conn) DeadDepth(key, group string) (Depth, error) {
	rows, err := c.DeadDepths([]Group{{Stream: Text(key), Name: Text(group)}})
	return rows[0].Depth, err
}

// DeadDepths is DeadDepth for many groups. It reads each stream of letters once, and returns a row for each group in their order.
func (c *Conn) DeadDepths(groups []Group) ([]DeadGroup, error) {
	rows := make([]DeadGroup, len(groups))
	counter := letterCounter{Conn: c, groups: groups, streams: map[letterSource]Text{}, tallies: map[Text]*letterTally{}}
	deadline := time.Now().Add(depthsFor)
	var err error
	for i, g := range groups {
		if rows[i].Group = g; err == nil && time.Now().Before(deadline) {
			if rows[i].Depth, err = counter.depth(letterSource{g.Stream, g.Name}); Refused(err, "NOPERM", "WRONGTYPE", "ERR no such key") {
				err = nil
			}
		}
	}
	return rows, err
}

// DeadGroups is Groups for those that have ever made dead letters, with their depths. q must sort by dead, the greatest first.
func (c *Conn) DeadGroups(q Query) (Listing[DeadGroup], error) {
	l, err := c.Groups(q)
	if err != nil {
		return Listing[DeadGroup]{}, err
	}
	listed := len(l.Rows)
	rows, err := c.DeadDepths(slices.DeleteFunc(l.Rows, func(g Group) bool { return g.DeadLetters == 0 }))
	if len(rows) < listed { // no later row has any
		l.Total = len(rows)
	}
	return Listing[DeadGroup]{rows, l.Total, l.AgeMS, l.LeftOut, l.Shards, l.Missing}, err
}

// letterCounter remembers the replies that several groups of a list have in common.
type letterCounter struct {
	*Conn
	groups  []Group
	streams map[letterSource]Text // of letters
	tallies map[Text]*letterTally // by the stream of letters
}

// letterTally counts the letters in one stream.
type letterTally struct {
	letters map[letterSource]int64
	all     bool // whether the whole stream was read
}

func (c *letterCounter) depth(of letterSource) (d Depth, err error) {
	if _, known := c.streams[of]; !known {
		if err := c.findStreams(of.stream); err != nil {
			return d, err
		}
	}
	dead, exists := c.streams[of]
	if dead == "" {
		return Depth{Exact: exists}, nil
	}
	t := c.tallies[dead]
	if t == nil {
		t = &letterTally{letters: map[letterSource]int64{}}
		c.tallies[dead] = t
		_, t.all, err = c.scan(string(dead), "-", "+", time.Now().Add(countFor), func(e *Entry) error {
			from, err := c.sourceOf(string(dead), e)
			if len(from.stream)+len(from.group) <= maxCountedNames {
				t.letters[from]++
			}
			return err
		})
	}
	return Depth{dead, t.letters[of], t.all && len(of.stream)+len(of.group) <= maxCountedNames}, err
}

// maxCountedNames bounds the bytes of the two names under which a tally counts a letter.
const maxCountedNames = 2 << 10

// findStreams notes the streams of letters for the listed groups of one stream.
func (c *letterCounter) findStreams(key Text) error {
	v, err := c.glance(func(row resp.Value) bool {
		name := nameOf(row)
		return slices.ContainsFunc(c.groups, func(g Group) bool { return g.Stream == key && g.Name == name })
	}, "XINFO", "GROUPS", string(key), "POLICY")
	for _, row := range v.Elems {
		c.streams[letterSource{key, nameOf(row)}] = Text(Field(row, "dead-letter").Str)
	}
	return err
}

// LetterChoice chooses among the dead letters of a group. The zero value chooses all.
type LetterChoice struct {
	IDs   []string  // of letters; the plan fails if one of them is no letter of the group
	Until time.Time // leaves out the letters that were made later
	Most  int       // chooses the oldest so many
}

// LetterPlan is a plan for dead letters, which CarryOut runs in steps. Its Words end in "..." in place of the IDs.
// It holds the IDs, so that a letter that fails again is not replayed for ever.
type LetterPlan struct {
	Plan
	Letters int

	command []string // up to IDS
	ids     []string
	missing string // explains the letters that a step leaves alone
}

// IDs returns the IDs of the letters, the oldest first.
func (p *LetterPlan) IDs() []string { return slices.Clone(p.ids) }

// PlanReplay plans to give dead letters back to their group. With readd, an entry that its stream has deleted is added anew, for all groups.
func (c *Conn) PlanReplay(key, group string, readd bool, which LetterChoice) (LetterPlan, error) {
	dead, ids, letters, err := c.chooseLetters(key, group, which)
	command, effect := []string{"XREPLAY", dead, key}, "The group gets "+letters+" again."
	missing := "the others, or their entries, are gone (see --readd of replay), or the group's filter still fails on them"
	if readd {
		command, effect = append(command, "READD"), effect+" An entry that the stream has deleted is added anew, for all groups."
		missing = "the others are gone, or their stream is compacted and has deleted their entries, or the group's filter still fails on them"
	}
	return newLetterPlan(command, ids, effect, missing), err
}

// PlanPurge plans to delete dead letters of a group. The letters of other groups in the same stream stay.
func (c *Conn) PlanPurge(key, group string, which LetterChoice) (LetterPlan, error) {
	dead, ids, letters, err := c.chooseLetters(key, group, which)
	return newLetterPlan([]string{"XDELEX", dead}, ids, "Deletes "+letters+".", "the others were gone already"), err
}

func newLetterPlan(command, ids []string, effect, missing string) LetterPlan {
	shown := slices.Concat(command, []string{"IDS", strconv.Itoa(len(ids)), "..."})
	return LetterPlan{Plan: Plan{shown, effect}, Letters: len(ids), command: command, ids: ids, missing: missing}
}

// chooseLetters returns the stream and the IDs of the chosen letters, and a phrase for them such as "17 dead letters".
func (c *Conn) chooseLetters(key, group string, which LetterChoice) (dead string, ids []string, phrase string, err error) {
	upTo, more := "+", false
	if !which.Until.IsZero() {
		upTo = fmt.Sprint(max(which.Until.UnixMilli(), 0))
	}
	wanted := slices.Compact(slices.Sorted(slices.Values(which.IDs)))
	hint := ""
	dead, err = c.eachLetter(key, group, upTo, func(e Entry) bool {
		if more = which.Most > 0 && len(ids) == which.Most; more {
			return false
		}
		if _, named := slices.BinarySearch(wanted, e.ID); named || len(wanted) == 0 {
			ids = append(ids, e.ID)
		} else if entry := string(e.Get("_dead-id")); hint == "" {
			if _, named := slices.BinarySearch(wanted, entry); named && !slices.Contains(ids, entry) {
				hint = fmt.Sprintf("; %s is the ID of an entry, whose letter is %s: take IDs from the column LETTER of millrace dlq peek", entry, e.ID)
			}
		}
		return len(wanted) == 0 || len(ids) < len(wanted)
	})
	if err == nil && len(ids) < len(wanted) {
		err = fmt.Errorf("only %d of the %d IDs are letters of the group, so nothing was done%s", len(ids), len(wanted), hint)
	}
	return dead, ids, textIf(more, "the oldest ") + Counted(int64(len(ids)), "dead letter"), err
}

// CarryOut runs a plan, a page of letters at a time, and returns how many were replayed or deleted. If that is not all of
// them, the error says so. The others stay, so a new plan can take them up.
func (c *Conn) CarryOut(p LetterPlan) (done int, err error) {
	for some := range slices.Chunk(p.ids, Page) {
		n, err := c.carryOutPage(p.command, some)
		if err != nil {
			return done, fmt.Errorf("after %s: %w", Counted(int64(done), "letter"), err)
		}
		done += n
	}
	if done < len(p.ids) {
		return done, fmt.Errorf("%d of %d letters were done; %s", done, len(p.ids), p.missing)
	}
	return done, nil
}

// carryOutPage runs command for some letters, and returns how many are done. The command is safe to repeat, because it deletes
// each letter that it is done with. So after a lost reply, a letter that is gone counts as done.
func (c *Conn) carryOutPage(command, ids []string) (done int, err error) {
	err = c.RepeatChange(func(inDoubt bool) error {
		v, err := c.Change(slices.Concat(command, []string{"IDS", strconv.Itoa(len(ids))}, ids)...)
		if err != nil {
			return err
		}
		done = 0
		for i, id := range ids {
			isDone := at(v, i).Int > 0
			if !isDone && inDoubt {
				left, err := c.Range(command[1], id, id, 1)
				if err != nil {
					return err
				}
				isDone = len(left) == 0
			}
			if isDone {
				done++
			}
		}
		return nil
	})
	return done, err
}
