package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/resp"
)

// PlanCreate plans to create a group, and its stream if there is none. from is "end" or a [Place].
// It does not look at the stream, as [Conn.PlanCreate] does.
func PlanCreate(key, group, from string, now time.Time) (Plan, error) {
	if from == "end" {
		return planCreateAt(key, group, "$"), nil
	}
	id, err := Place(from, now)
	return planCreateAt(key, group, id), err
}

func planCreateAt(key, group, id string) Plan {
	p := Plan{[]string{"XGROUP", "CREATE", key, group, id, "MKSTREAM"}, "Creates a group that gets the entries after " + id + "."}
	if id == "$" {
		p.Effect = getsNewEntries
	}
	return p
}

const getsNewEntries = "Creates a group that gets new entries."

// PlanCreate plans to create a group, and its stream if there is none. from is "end" or a place for [Conn.PlaceIn].
//
// Under TRIM-REFS ACKED, entries wait for the first group, and the stream may delete those that this group skips. So an empty from
// means the start of such a stream, and the end of any other. skipsBacklog says that from skips such entries.
func (c *Conn) PlanCreate(key, group, from string, now time.Time) (p Plan, skipsBacklog bool, _ error) {
	s, err := c.Stream(key)
	missing, hidden := Refused(err, noSuchKey), Refused(err, "NOPERM")
	switch {
	case hidden && from == "":
		return p, false, fmt.Errorf("%w: without XINFO it is not known whether entries wait for this group, so name the place from which it reads", err)
	case err != nil && !missing && !hidden:
		return p, false, err
	}
	awaitsGroup := s.Retention.Refs == acked && s.Groups == 0
	id := "$"
	fromStart := from == "" && (awaitsGroup || missing) // entries may come before the group does
	switch {
	case fromStart:
		id = "0-0"
	case from != "" && from != "end":
		if id, err = c.PlaceIn(key, from, now); err != nil {
			return p, false, err
		}
	}
	p = planCreateAt(key, group, id)
	if fromStart {
		p.Effect = getsNewEntries
		if s.Entries > 0 {
			p.Effect = "Creates a group that gets the waiting entries, at this moment " + Number(s.Entries) + ", and new ones."
		}
	}
	upTo := id
	if id == "$" {
		upTo = s.LastID
	}
	if !awaitsGroup || s.Entries == 0 || CompareIDs(upTo, s.FirstID) < 0 {
		return p, false, nil
	}
	n, err := c.Count(key, "-", upTo)
	p.Effect += " It skips " + n + " that no group has read. " + mayDeleteSkipped
	return p, true, err
}

const mayDeleteSkipped = "The stream may then delete them, because it keeps entries only until all groups are past them."

// PlanReset plans to move a group. to is "end", a place for [Conn.PlaceIn], or a number of entries with a sign: -10 delivers the last ten again.
func (c *Conn) PlanReset(key, group, to string, now time.Time) (Plan, error) {
	g, err := c.Group(key, group)
	if err != nil {
		return Plan{}, err
	}
	s, _ := c.Stream(key) // it only adds to the effect, and a user may lack the right
	furthest := c.furthestPosition(&g.Group, s.Partitioning)
	from := g.Position
	if strings.HasPrefix(to, "-") && furthest != from && c.rewindsSkipNothing(key, group) {
		from = furthest // a count from the slowest partition would repeat all that the others are ahead
	}
	id, err := c.target(key, from, to, now)
	if err != nil {
		return Plan{}, err
	}
	var effect string
	switch {
	case to == "end" || CompareIDs(id, furthest) > 0:
		effect, err = c.effectOfSkip(&g.Group, &s, id)
	case strings.HasPrefix(to, "+") && id != g.Position:
		err = fmt.Errorf("the group is past %s in some partition, so a move there would go backwards and skip nothing: move it to the end first, and then to %[1]s", id)
	default:
		effect, err = c.effectOfRewind(&g.Group, &s, id, furthest)
	}
	return Plan{[]string{"XGROUP", "SETID", key, group, id}, effect}, err
}

// rewindsSkipNothing reports whether a move backwards leaves the slower partitions as they are. That came with feature level 7, and
// so did lag-ms, which a user may see without the right to ask for the level.
func (c *Conn) rewindsSkipNothing(key, group string) bool {
	policy, _ := c.glance(named(group), "XINFO", "GROUPS", key, "POLICY")
	return slices.ContainsFunc(at(policy, 0).Elems, func(v resp.Value) bool { return string(v.Str) == "lag-ms" })
}

// furthestPosition returns the greatest position that g has in a partition that the user may ask. p is nil for an ordinary stream.
func (c *Conn) furthestPosition(g *Group, p *Partitioning) string {
	furthest := g.Position
	if p == nil {
		return furthest
	}
	for _, part := range p.WithOrigin() {
		found, _ := c.groupsOf(string(part.Name), named(string(g.Name)))
		if len(found) > 0 && CompareIDs(found[0].Position, furthest) > 0 {
			furthest = found[0].Position
		}
	}
	return furthest
}

// effectOfSkip describes a move of g forwards to an ID, or to "$".
func (c *Conn) effectOfSkip(g *Group, s *StreamInfo, id string) (string, error) {
	effect, upTo := "The group skips %s.", id
	if id == "$" {
		effect, upTo = "The group skips all unread entries: at this moment %s.", "+"
	}
	n, err := c.Count(string(g.Stream), "("+g.Position, upTo)
	return joined(" ", fmt.Sprintf(effect, n), textIf(s.Retention.Refs == acked, mayDeleteSkipped), "Pending entries stay pending.",
		textIf(s.Partitioning != nil, "All partitions get this position. The count starts from the slowest one, so others may skip fewer entries."),
		textIf(g.Parked > 0, "The group drops "+Counted(g.Parked, "parked entry")+", and never delivers them.")), err
}

// effectOfRewind describes a move backwards from the position furthest to id.
func (c *Conn) effectOfRewind(g *Group, s *StreamInfo, id, furthest string) (string, error) {
	n, err := c.Count(string(g.Stream), "("+id, furthest)
	return joined(" ", "The group gets "+n+" again.", "Pending entries stay pending.",
		textIf(s.Partitioning != nil, "The count starts from the fastest partition. A partition in which the group has not reached this position stays as it is."),
		textIf(g.Parked > 0, "Its parked entries are still delivered, unless the cluster is below feature level 7.")), err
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
	id, err := c.PlaceIn(key, to, now)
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
