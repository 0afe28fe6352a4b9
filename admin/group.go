package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/input"
	"millrace/internal/lang/glob"
	"millrace/resp"
)

// GroupsOf returns the groups of a stream as they are now. Only the fields of XINFO GROUPS are set.
func (c *Conn) GroupsOf(key string) ([]Group, error) { return c.groupsOf(key, nil) }

// Lags is GroupsOf with the ages of the lags, and with all that Complete adds.
func (c *Conn) Lags(key string) ([]Group, error) {
	groups, err := c.GroupsOf(key)
	if err != nil {
		return nil, err
	}
	policies, err := c.glance(nil, "XINFO", "GROUPS", key, "POLICY")
	if err != nil {
		return nil, err
	}
	c.Complete(groups)
	rows := make(map[Text]resp.Value)
	for _, row := range policies.Elems {
		rows[nameOf(row)] = row
	}
	for i := range groups {
		groups[i].setLagAge(rows[groups[i].Name])
	}
	return groups, nil
}

// setLagAge takes LagMS from a row of XINFO GROUPS key POLICY. The census may be seconds older than Lag, so its figure would not fit.
func (g *Group) setLagAge(row resp.Value) {
	if age := Field(row, "lag-ms"); !age.IsNull() || g.Lag == 0 {
		g.LagMS = new(age.Int)
	}
}

func (c *Conn) groupsOf(key string, keep func(resp.Value) bool) ([]Group, error) {
	v, err := c.glance(keep, "XINFO", "GROUPS", key)
	return each(v, func(v resp.Value) Group {
		g := Group{
			Stream: Text(key), Name: nameOf(v), Position: Plain(Field(v, "last-delivered-id")),
			Consumers: Field(v, "consumers").Int, Pending: Field(v, "pending").Int, Lag: UnknownLag,
		}
		if lag := Field(v, "lag"); !lag.IsNull() {
			g.Lag = lag.Int
		}
		return g
	}), err
}

// GroupInfo is a group as it is now.
type GroupInfo struct {
	Group
	// Policy has the fields of XINFO GROUPS key POLICY that are set, such as dead-letter.
	Policy map[string]Text `json:"policy"`
	// Retry has the same with exact numbers.
	Retry Retry `json:"-"`
	// PolicyTrims says that the stream's policy may delete entries which the group still needs.
	PolicyTrims bool `json:"-"`
}

// Group describes a group. The census adds the fields that XINFO does not know, if the user may ask it.
func (c *Conn) Group(key, name string) (GroupInfo, error) {
	groups, err := c.groupsOf(key, named(name))
	if err != nil || len(groups) == 0 {
		return GroupInfo{}, cmp.Or(err, noGroup(key, name))
	}
	policy, err := c.glance(named(name), "XINFO", "GROUPS", key, "POLICY")
	c.Complete(groups)
	groups[0].Ordered, groups[0].Parked = Text(Field(at(policy, 0), "ordered").Str), Field(at(policy, 0), "parked").Int
	groups[0].BoundParked()
	groups[0].Missed = Field(at(policy, 0), "missed").Int
	groups[0].Keyless = Field(at(policy, 0), "keyless").Int
	groups[0].setLimits(at(policy, 0))
	groups[0].setLagAge(at(policy, 0))
	policyTrims := false
	if stream, err := c.Do("XINFO", "STREAM", key, "POLICY"); err == nil { // the census may not know of a SCALE yet
		groups[0].Partitions = int32(Field(stream, "partitions").Int)
		policyTrims = Field(stream, "trimmed").Int > 0 && Plain(Field(stream, "trim-refs")) != "ACKED"
	}
	return GroupInfo{groups[0], policyOf(at(policy, 0)), retryOf(at(policy, 0)), policyTrims}, err
}

// setLimits takes the limits from a row of XINFO GROUPS key POLICY. Without any, only the census knows whether the group is held.
func (g *Group) setLimits(row resp.Value) {
	count, period, _ := strings.Cut(string(Field(row, "rate").Str), "/")
	g.RateLimit, _ = strconv.ParseInt(count, 10, 64) // zero if it is off
	g.RatePeriodMS, _ = input.Millis(period)
	g.Fair, g.KeyPending, g.MaxPending = Text(Field(row, "fair").Str), Field(row, "key-pending").Int, Field(row, "max-pending").Int
	if g.Fair != "" || g.MaxPending > 0 || g.RateLimit > 0 || g.HeldBy != "parked" {
		g.HeldBy = string(Field(row, "held-by").Str)
	}
}

func noGroup(key, name string) error {
	return Refusal(fmt.Sprintf("NOGROUP the stream %v has no group %v", Text(key), Text(name)))
}

// Complete adds the census's knowledge to groups of one stream. It leaves alone those that the census does not have.
func (c *Conn) Complete(groups []Group) {
	if len(groups) == 0 {
		return
	}
	counted, _ := c.Groups(Query{Match: glob.Narrow(string(groups[0].Stream)), Sort: "lag", Desc: true, Count: MaxCount})
	for _, row := range counted.Rows {
		if i := slices.IndexFunc(groups, func(g Group) bool { return g.Stream == row.Stream && g.Name == row.Name }); i >= 0 {
			g := &groups[i]
			g.Shard, g.OldestPendingMS, g.DeadLetters = row.Shard, row.OldestPendingMS, row.DeadLetters
			g.State = row.State
			g.FilterFailures = row.FilterFailures
			g.DeadStream, g.DeadDepth, g.DeadShared = row.DeadStream, row.DeadDepth, row.DeadShared
			g.Trend, g.TrendSeconds, g.Missed = row.Trend, row.TrendSeconds, row.Missed
			g.Ordered, g.Parked, g.Fair, g.HeldBy = row.Ordered, row.Parked, row.Fair, row.HeldBy
			g.KeyPending, g.MaxPending, g.RateLimit, g.RatePeriodMS = row.KeyPending, row.MaxPending, row.RateLimit, row.RatePeriodMS
			g.Partitions, g.Uncounted, g.WaitingPartitions = row.Partitions, row.Uncounted, row.WaitingPartitions
			if g.Lag == UnknownLag && row.Uncounted == 0 {
				g.Lag = row.Lag
			}
		}
	}
}

// Consumer is a row of XINFO CONSUMERS.
type Consumer struct {
	Name    Text  `json:"name"`
	Pending int64 `json:"pending"`
	IdleMS  int64 `json:"idle_ms"` // since it last asked for entries
}

// Consumers returns the consumers of a group.
func (c *Conn) Consumers(key, group string) ([]Consumer, error) {
	v, err := c.glance(nil, "XINFO", "CONSUMERS", key, group)
	return each(v, func(v resp.Value) Consumer {
		return Consumer{nameOf(v), Field(v, "pending").Int, Field(v, "idle").Int}
	}), err
}

// Pending is a row of XPENDING.
type Pending struct {
	ID         string `json:"id"`
	Consumer   Text   `json:"consumer"` // empty after XNACK
	IdleMS     int64  `json:"idle_ms"`  // since its last delivery
	Deliveries int64  `json:"deliveries"`
	// State is taken, waiting, ready or spent, as in XPENDING with RETRY.
	State string `json:"state,omitempty"`
}

// Pending returns pending entries of a group, from a bound of XRANGE on.
func (c *Conn) Pending(key, group, from string, count int) ([]Pending, error) {
	v, err := c.Do("XPENDING", key, group, "RETRY", from, "+", strconv.Itoa(count))
	return each(v, func(v resp.Value) Pending {
		return Pending{Plain(at(v, 0)), Text(at(v, 1).Str), at(v, 2).Int, at(v, 3).Int, string(at(v, 5).Str)}
	}), err
}

// LetterOf reports whether e is a dead letter of a group. Several groups may share one stream of letters.
func (e *Entry) LetterOf(key, group string) bool {
	return sourceIn(key, e) == letterSource{Text(key), Text(group)}
}

// nameOf returns the name in a row of XINFO. If a brief Conn has cut it, it says so, and cannot be taken for a shorter name.
func nameOf(row resp.Value) Text {
	name := Field(row, "name")
	if name.Int > 0 {
		return Text(fmt.Sprintf("%s… and %d more bytes", name.Str, name.Int))
	}
	return Text(name.Str)
}

func named(name string) func(resp.Value) bool {
	return func(row resp.Value) bool { return nameOf(row) == Text(name) }
}
