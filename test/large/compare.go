package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	readers     = 8
	pageEntries = "1024"
)

// compare reads all streams of a cluster, checks them against the ledger, and returns the number of their entries.
func compare(ctx context.Context, l *ledger, addrs *addresses, restored bool) (int64, error) {
	var next, entries atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range readers {
		g.Go(func() error {
			s := &session{addrs: addrs, within: replyWithin}
			defer s.close()
			for {
				streamNo := int(next.Add(1)) - 1
				if streamNo >= len(l.streams) {
					return nil
				}
				a := l.audit(streamNo)
				n, err := readStream(ctx, s, a)
				if err != nil {
					return err
				}
				if err := a.end(restored); err != nil {
					return err
				}
				entries.Add(n)
			}
		})
	}
	err := g.Wait()
	return entries.Load(), err
}

// readStream hands each entry of a stream to its audit, and returns their number.
func readStream(ctx context.Context, s *session, a *audit) (entries int64, err error) {
	key := keyOf(a.streamNo)
	for {
		page, err := s.do(ctx, "XRANGE", key, "("+a.last.String(), "+", "COUNT", pageEntries)
		if err != nil || len(page.Elems) == 0 {
			return entries, err
		}
		for _, e := range page.Elems {
			id, err := parseID(e.Elems[0])
			if err != nil {
				return entries, fmt.Errorf("XRANGE %s: %w", key, err)
			}
			fields := e.Elems[1].Elems
			if len(fields) != 2 || string(fields[0].Str) != field {
				return entries, fmt.Errorf("wrong entry: %v of %s has other fields than were written", id, key)
			}
			if err := a.entry(id, fields[1].Str); err != nil {
				return entries, err
			}
			entries++
		}
	}
}
