package main

import (
	"context"
	"errors"
	"slices"
	"testing"
)

// Each failure leads to a new connection, and a connection that works is kept.
func TestRetrier(t *testing.T) {
	script := []string{"refused", "connect hangs", "error", "write hangs", "works"}
	var events []string
	r := &retrier{connect: func(ctx context.Context) (lane, error) {
		fate := script[0]
		script = script[1:]
		switch fate {
		case "connect hangs":
			<-ctx.Done()
			fallthrough
		case "refused":
			events = append(events, fate)
			return lane{}, errors.New(fate)
		}
		return lane{close: func() { events = append(events, "close") }, step: func() (int, error) {
			events = append(events, fate)
			switch fate {
			case "works":
				return 1, nil
			case "write hangs":
				<-ctx.Done()
			}
			return 0, errors.New(fate)
		}}, nil
	}}
	for range 2 {
		if err := r.write(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	r.disconnect()
	want := []string{"refused", "connect hangs", "error", "close", "write hangs", "close", "works", "works", "close"}
	if !slices.Equal(events, want) {
		t.Errorf("got  %q\nwant %q", events, want)
	}
}

func TestRetrierEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r := &retrier{connect: func(context.Context) (lane, error) {
		cancel()
		return lane{}, errors.New("refused")
	}}
	if err := r.write(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// Only systems with three copies can lose a leader.
func TestFailoverSystems(t *testing.T) {
	rows, err := chosenRows("failover-kill,failover-stop", false, false)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		for key, want := range map[string]bool{millrace: true, before: true, redis3: true, nats: true, redis: false} {
			if got := r.load(&system{key: key}).turn != nil; got != want {
				t.Errorf("%s runs on %s: %v", r.key, key, got)
			}
		}
		if _, err := chosenRows(r.key, false, true); err == nil {
			t.Errorf("%s is accepted for one node", r.key)
		}
	}
}
