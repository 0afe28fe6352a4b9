package admin

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Plan is a change that a person looks at before it is made.
type Plan struct {
	Words  []string // the command
	Effect string   // a sentence, such as "Deletes 17 entries."
}

// PlanDelete plans to delete a stream. It refuses keys of other types.
func (c *Conn) PlanDelete(key string) (Plan, error) {
	s, err := c.Stream(key)
	effect := fmt.Sprintf("Deletes the stream %v, at this moment with %s and %s.", Text(key), Counted(s.Entries, "entry"), Counted(s.Groups, "group"))
	return Plan{[]string{"DEL", key}, effect + textIf(s.Partitioning != nil, " If a group names it as DEAD-LETTER, an empty stream takes its place.")}, err
}

// PlanTrim plans to keep the newest entries of a stream. keep is their number.
func (c *Conn) PlanTrim(key, keep string) (Plan, error) {
	n, err := strconv.ParseUint(keep, 10, 63)
	if err != nil {
		return Plan{}, fmt.Errorf("%.40q is not a number of entries", keep)
	}
	s, err := c.Stream(key)
	words := []string{"XTRIM", key, "MAXLEN", fmt.Sprint(n)}
	if s.Partitioning != nil {
		return Plan{words, s.partitionedTrim(int64(n))}, err
	}
	return Plan{words, fmt.Sprintf("Deletes all but the newest %s: at this moment %s of %s.", Counted(int64(n), "entry"), Number(max(s.Entries-int64(n), 0)), Number(s.Entries))}, err
}

// PlanDeleteGroup plans to delete a group.
func (c *Conn) PlanDeleteGroup(key, group string) (Plan, error) {
	g, err := c.Group(key, group)
	return Plan{[]string{"XGROUP", "DESTROY", key, group}, fmt.Sprintf("Deletes the group with its position, %s and %s.", Counted(g.Consumers, "consumer"), Counted(g.Pending, "pending entry"))}, err
}

// PlanDeleteConsumer plans to delete a consumer.
func (c *Conn) PlanDeleteConsumer(key, group, name string) (Plan, error) {
	v, err := c.glance(named(name), "XINFO", "CONSUMERS", key, group)
	if err == nil && len(v.Elems) == 0 {
		err = fmt.Errorf("the group has no consumer %v", Text(name))
	}
	if err != nil {
		return Plan{}, err
	}
	pending := Counted(Field(at(v, 0), "pending").Int, "pending entry")
	fate := ", which nobody gets again"
	retry, err := c.Retry(key, group)
	switch {
	case err != nil: // a user may delete consumers without the right to read the policy
		fate = ", which only a group with retries takes back"
	case retry.retries():
		fate = ", which the group takes back under its retry policy"
	}
	return Plan{[]string{"XGROUP", "DELCONSUMER", key, group, name}, "Deletes the consumer with " + pending + fate + "."}, nil
}

// PlanCreate plans to create a group, and its stream if there is none. from is "end" or a Place.
func PlanCreate(key, group, from string, now time.Time) (p Plan, err error) {
	id, effect := "$", "Creates a group that gets new entries."
	if from != "end" {
		id, err = Place(from, now)
		effect = "Creates a group that gets the entries after " + id + "."
	}
	return Plan{[]string{"XGROUP", "CREATE", key, group, id, "MKSTREAM"}, effect}, err
}

// PlanReset plans to move a group. to is "end", a Place, or a number of entries with a sign: -10 delivers the last ten again.
func (c *Conn) PlanReset(key, group, to string, now time.Time) (Plan, error) {
	g, err := c.Group(key, group)
	if err != nil {
		return Plan{}, err
	}
	id, err := c.target(key, g.Position, to, now)
	if err != nil {
		return Plan{}, err
	}
	effect, after, upTo := "The group skips %s.", g.Position, id
	switch {
	case to == "end":
		effect, upTo = "The group skips all unread entries: at this moment %s.", "+"
	case CompareIDs(id, g.Position) < 0:
		effect, after, upTo = "The group gets %s again.", id, g.Position
	}
	n, err := c.Count(key, "("+after, upTo)
	return Plan{[]string{"XGROUP", "SETID", key, group, id}, joined(" ", fmt.Sprintf(effect, n), "Pending entries stay pending.",
		textIf(c.Partitioned(key), "All partitions get this position. The count starts from the slowest one, so others may repeat more or skip fewer entries."),
		textIf(g.Parked > 0, "The group drops "+Counted(g.Parked, "parked entry")+", and never delivers those up to the new position."))}, err
}

// target returns the ID for XGROUP SETID. It is never beyond the stream's last ID, because the group would miss entries that are yet to come.
func (c *Conn) target(key, position, to string, now time.Time) (string, error) {
	switch n, err := strconv.Atoi(to); {
	case to == "end":
		return "$", nil
	case err == nil && (to[0] == '+' || to[0] == '-'):
		return c.shifted(key, position, n)
	case err == nil && n != 0:
		return "", fmt.Errorf("write +%s or -%[1]s for entries, or %[1]s-0 for an ID", to)
	}
	id, err := Place(to, now)
	if err != nil {
		return "", err
	}
	s, err := c.Stream(key)
	return slices.MinFunc([]string{id, s.LastID}, CompareIDs), err
}

// shifted returns the position n entries after id, or before it if n is negative. It stops at the ends of the stream.
func (c *Conn) shifted(key, id string, n int) (string, error) {
	if n > maxSteps || n < -maxSteps {
		return "", fmt.Errorf("a group moves by %s entries at most: name an ID or a time", Number(maxSteps))
	}
	back := n <= 0
	entries := c.Walk(key, "("+id, "+", Page, false)
	if back {
		entries, n = c.Walk(key, id, "-", Page, true), -n+1 // the new position is the entry before those that come again
	}
	for e, err := range entries {
		id = e.ID
		if n--; err != nil || n == 0 {
			return id, err
		}
	}
	if back {
		return "0-0", nil
	}
	return id, nil
}

// Add returns the XADD for fields of the form name=value.
func Add(key, id string, fields []string) ([]string, error) {
	words := []string{"XADD", key, id}
	for _, f := range fields {
		name, value, ok := strings.Cut(f, "=")
		if !ok || strings.HasPrefix(f, `{"`) && strings.HasSuffix(f, "}") { // JSON may have a = in a value
			return nil, fmt.Errorf("the field %.40q is not name=value", f)
		}
		words = append(words, name, value)
	}
	if len(fields) == 0 {
		return nil, errors.New("an entry needs a field")
	}
	return words, nil
}
