package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/node/internal/gather"
	"millrace/node/internal/history"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

// eventLog runs MILLRACE EVENTS.
type eventLog struct {
	logged   *history.Events
	gatherer *gather.Gatherer
}

// eventQuery holds the options of MILLRACE EVENTS.
type eventQuery struct {
	after int64 // -1: the newest events are wanted
	count int
}

func parseEvents(argv []string) (eventQuery, error) {
	q := eventQuery{after: -1, count: 100}
	for pair := range slices.Chunk(argv, 2) {
		switch n, err := strconv.ParseUint(pair[len(pair)-1], 10, 63); {
		case err == nil && strings.EqualFold(pair[0], "after"):
			q.after = int64(n)
		case err == nil && strings.EqualFold(pair[0], "count") && n <= history.MaxEvents:
			q.count = int(n)
		default:
			return q, fmt.Errorf("EVENTS takes AFTER with an ID, and COUNT with a number up to %d: got %s", history.MaxEvents, subcommand.QuoteWord(strings.Join(pair, " ")))
		}
	}
	return q, nil
}

// cut returns the first events with AFTER, so that a client can go on from the last one. Otherwise it returns the newest.
func (q eventQuery) cut(events []admin.Event) []admin.Event {
	if q.after >= 0 {
		return events[:min(q.count, len(events))]
	}
	return events[max(len(events)-q.count, 0):]
}

// MILLRACE EVENTS [AFTER id] [COUNT n]
func (l *eventLog) show(ctx context.Context, argv []string) resp.Value {
	q, err := parseEvents(argv)
	if err != nil {
		return subcommand.Reply(nil, err)
	}
	return gather.All(ctx, l.gatherer, append([]string{"events"}, argv...), func(parts map[string][]admin.Event, missing []string) any {
		all := []admin.Event{}
		for node, events := range parts {
			for _, e := range events {
				e.Node = node
				all = append(all, e)
			}
		}
		slices.SortFunc(all, func(a, b admin.Event) int { return cmp.Compare(a.ID, b.ID) })
		return admin.Events{Rows: q.cut(all), Missing: missing}
	})
}

func (l *eventLog) part(_ context.Context, argv []string) resp.Value {
	q, err := parseEvents(argv)
	return subcommand.Reply(q.cut(l.logged.After(q.after)), err)
}
