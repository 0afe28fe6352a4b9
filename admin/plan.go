package admin

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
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
	l := loss{of: s.Entries}
	l.trim(s.beyond(int64(n)))
	spared := c.spare(key, &s, &l)
	effect := "Deletes all but the newest " + Counted(int64(n), "entry")
	if s.Partitioning != nil {
		effect += " in each of " + Counted(int64(s.Partitioning.Count), "partition")
	}
	effect += ": at this moment " + l.String() + "."
	return Plan{words, effect + textIf(spared, " Entries that are pending in a group with retries stay.")}, err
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
