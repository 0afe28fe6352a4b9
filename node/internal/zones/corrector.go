package zones

import (
	"context"
	"log/slog"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/call"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/resp"
)

const (
	// zoneInterval is the time between two looks at the zone files and at the shards that this node leads.
	zoneInterval = 5 * time.Second
	// zoneRest is how many times longer a shard rests than it took to search it. So a search of 100 ms is repeated after 100 s.
	zoneRest = 1000
)

// Corrector corrects the schedules of the shards that this node leads, if its zone files are newer than their rules.
// It searches again and again, because a RESTORE, a promoted mirror or a node with older files may bring such a schedule at any time.
type Corrector struct {
	Log      *slog.Logger
	Members  *members.Roster
	Replicas *replicas.Set
	Shards   Shards
}

// Shards is how a Corrector reaches the shards.
type Shards struct {
	// ReadReplica runs a command on this node's replica of a shard.
	ReadReplica func(ctx context.Context, shard uint32, argv ...string) (resp.Value, error)
	// Do runs a command on the leader of a shard. An error reply is returned together with an error.
	Do func(ctx context.Context, shard uint32, kind call.Kind, argv ...[]byte) (resp.Value, error)
}

// zoneSearch is the latest complete search of a shard.
type zoneSearch struct {
	rules string
	again time.Time
}

// Run corrects schedules until ctx ends.
func (z Corrector) Run(ctx context.Context) error {
	var searches map[uint32]zoneSearch
	for tick.Sleep(ctx, tick.Until(zoneInterval)) {
		rules := cron.Rules()
		if rules == "" || z.Members.Level() < level.SchedulesNameZones {
			continue
		}
		led := make(map[uint32]zoneSearch)
		for id, s := range z.Replicas.All() {
			if !z.Replicas.Leading(id, s) {
				continue
			}
			last := searches[id]
			if last.rules == rules && time.Now().Before(last.again) {
				led[id] = last
				continue
			}
			corrected, searched, err := z.correctShard(ctx, id, rules)
			if corrected > 0 {
				z.Log.Info("schedules have taken newer time zone rules", "shard", id, "schedules", corrected, "rules", rules)
			}
			if err == nil { // otherwise the shard has a new leader or was split, or the next look tries again
				led[id] = zoneSearch{rules, time.Now().Add(zoneRest * searched)}
			}
		}
		searches = led
	}
	return nil
}

// correctShard corrects the schedules of a shard that are older than rules. searched is the time that it took to find them.
func (z Corrector) correctShard(ctx context.Context, id uint32, rules string) (corrected int64, searched time.Duration, err error) {
	var position, name string
	for {
		start := time.Now()
		page, err := z.Shards.ReadReplica(ctx, id, "_OUTDATED", rules, position, name)
		if err != nil {
			return corrected, searched, err
		}
		searched += time.Since(start)
		for _, row := range page.Elems[2].Elems {
			n, err := z.correct(ctx, id, row.Elems[0].Str, row.Elems[1].Str, string(row.Elems[2].Str), rules)
			if err != nil {
				return corrected, searched, err
			}
			corrected += n
		}
		position, name = string(page.Elems[0].Str), string(page.Elems[1].Str)
		if position == "" {
			return corrected, searched, nil
		}
	}
}

// correct gives one schedule this node's offsets of its zone, and returns 1 if the shard has taken them.
func (z Corrector) correct(ctx context.Context, id uint32, key, name []byte, zone, rules string) (int64, error) {
	offsets, ok := zoneOffsets(zone, rules)
	if !ok {
		return 0, nil
	}
	reply, err := z.Shards.Do(ctx, id, call.Write, []byte("_REZONE"), key, name, offsets)
	if reply.IsErr() { // the key has changed since the search, which must not hold up the others
		return 0, nil
	}
	return reply.Int, err
}

// zoneOffsets returns the last argument of _REZONE, and false if the zone files with these rules lack the zone.
func zoneOffsets(zone, rules string) ([]byte, bool) {
	offsets, err := cron.CompileNamed("@daily", zone) // the schedule keeps its own expression
	if err != nil {
		return nil, false
	}
	times, err := cron.Decode(offsets)
	return offsets, err == nil && times.Rules == rules
}
