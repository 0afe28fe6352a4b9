package main

import (
	"context"
	"strconv"
	"sync"

	"millrace/internal/bench/wire"
)

// Row capped-app is a whole application on one capped stream. No client uses a pipeline.
const (
	appProducers = 16
	appGroups    = 3
	appWorkers   = 8 // of each group
	// appBacklog bounds the entries that a group has yet to acknowledge. Producers wait at the bound, so that no entry is trimmed unread.
	appBacklog = 2 * appWorkers * consumerCount
)

var (
	appCapped = cappedStreams{key: "capped-app", streams: 1, maxLen: 10_000, size: valueBytes}
	appStream = names(appCapped.key, 1)[0]
)

// appSetup fills the stream and creates its groups, which last for all turns.
func appSetup(ctx context.Context, b *bench, s *system) error {
	if err := appCapped.fill(ctx, b, s); err != nil {
		return err
	}
	for _, group := range names("group", appGroups) {
		if _, err := s.ask(ctx, "XGROUP", "CREATE", appStream, group, "$"); err != nil {
			return err
		}
	}
	return nil
}

// appTurn measures the producers while the workers keep up with them. The operations are added entries.
func appTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, stop := context.WithCancelCause(ctx) // its end closes all connections, and so ends the workers
	defer stop(nil)
	var groups []appGroup
	for _, name := range names("group", appGroups) {
		group := appGroup{name: name, backlog: make(chan struct{}, appBacklog)}
		groups = append(groups, group)
		for _, consumer := range names("worker", appWorkers) {
			c, err := s.dial(ctx, s.home(appStream))
			if err != nil {
				return sample{}, err
			}
			workers.Go(func() { stop(group.work(ctx, c, consumer)) })
		}
	}
	adds := appCapped.adds(1)([]string{appStream})
	got, err := b.driveLanes(ctx, s, appProducers, func(int) (lane, error) {
		producer, err := adds.lane(ctx, s, s.home(appStream), 0)
		return lane{close: producer.close, step: func() (int, error) {
			if err := reserve(ctx, groups, 1); err != nil {
				return 0, err
			}
			return producer.step()
		}}, err
	})
	if err != nil {
		return sample{}, err
	}
	// A whole backlog is free only when every entry is acknowledged, so the next turn inherits none.
	return got, reserve(ctx, groups, appBacklog)
}

// appGroup is a consumer group during one turn.
type appGroup struct {
	name    string
	backlog chan struct{} // has a token for each entry that is not acknowledged yet
}

// reserve waits until the backlog of each group has room for some entries, and takes that room.
func reserve(ctx context.Context, groups []appGroup, entries int) error {
	for _, g := range groups {
		for range entries {
			select {
			case g.backlog <- struct{}{}:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// work is the loop of a worker: it waits for entries, acknowledges each, and looks for stuck ones, of which there are none.
// It always returns an error, at the latest when ctx ends or no entry comes within the connection's timeout.
func (g appGroup) work(ctx context.Context, c *wire.Conn, consumer string) error {
	count := strconv.Itoa(consumerCount)
	read := wire.Request(nil, "XREADGROUP", "GROUP", g.name, consumer, "BLOCK", "0", "COUNT", count, "STREAMS", appStream, ">")
	for {
		if err := c.Send(read); err != nil {
			return err
		}
		ids, err := readIDs(c)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if err := changeOne(c, "XACK", appStream, g.name, string(id)); err != nil {
				return err
			}
			select {
			case <-g.backlog:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if err := c.Command("XAUTOCLAIM", appStream, g.name, consumer, "60000", "0-0", "COUNT", count); err != nil {
			return err
		}
	}
}
