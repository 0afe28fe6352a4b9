package pubsub

import (
	"errors"
	"testing"
	"time"

	"millrace/internal/format/feed"
	"millrace/internal/protocol/call"
)

// busyShard lets so many calls time out, and answers the next.
type busyShard struct {
	call.Nodes
	call.Leaders
	timeouts int
}

func (*busyShard) Get(uint32) (string, uint64)  { return "a", 1 }
func (*busyShard) Watch(uint32) <-chan struct{} { return nil }

func (b *busyShard) Submit(_ string, calls ...*call.Call) {
	if b.timeouts--; b.timeouts >= 0 {
		calls[0].Done(call.Result{Err: call.ErrTimeout})
		return
	}
	calls[0].Done(call.Result{Reply: new(feed.Ring).Page(feed.Now)})
}

func TestFirstPageOutwaitsLongRecord(t *testing.T) {
	for idle, want := range map[time.Duration]error{0: nil, time.Hour: call.ErrTimeout} {
		b := &busyShard{timeouts: 3}
		s := source{cfg: &Config{
			Backend: b, Leaders: b, Patience: time.Nanosecond,
			Informants: func(uint32) []string { return nil }, Idle: func(uint32) time.Duration { return idle },
		}}
		if _, _, err := s.next(t.Context(), feed.Now); !errors.Is(err, want) {
			t.Errorf("idle for %v: got %v, want %v", idle, err, want)
		}
	}
}
