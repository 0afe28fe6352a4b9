package vacuum

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/remains"
	"millrace/internal/protocol/call"
	"millrace/node/internal/purge"
	"millrace/resp"
)

// stillClock never waits.
type stillClock struct{}

func (stillClock) Now() time.Time                            { return time.Unix(1, 0) }
func (stillClock) Sleep(context.Context, time.Duration) bool { return true }

// Shard 1 has an intent, which deletes something in shard 2 when it is delivered.
func TestIntentsOfAllShardsComeFirst(t *testing.T) {
	for _, toPurge := range [][]uint32{{1, 2}, {2}} {
		var mu sync.Mutex
		var searched []uint32
		looksLeft := 5 // until the delivery
		do := func(_ context.Context, shard uint32, _ call.Kind, argv ...[]byte) (resp.Value, error) {
			mu.Lock()
			defer mu.Unlock()
			switch string(argv[0]) {
			case "_purgestatus":
				var status remains.Status
				if shard == 1 && looksLeft > 0 {
					looksLeft--
					status.Backlogs = []remains.Backlog{{Kind: remains.Intents, End: 1}}
				}
				return remains.Reply(&status), nil
			case "_remains":
				if looksLeft > 0 {
					t.Errorf("shard %d is searched before the delivery", shard)
				}
				searched = append(searched, shard)
				return remains.Reply(&remains.Page{Last: true}), nil
			}
			return resp.Int(0), nil
		}
		p := &purging{
			task: newTask("node"),
			env:  purge.Env{Level: func() uint8 { return level.Vacuum }, Do: do, Clock: stillClock{}},
			shards: func(all bool) []uint32 {
				if all {
					return []uint32{1, 2}
				}
				return slices.Clone(toPurge)
			},
		}
		err := p.run(t.Context())
		if slices.Sort(searched); err != nil || !slices.Equal(searched, toPurge) {
			t.Errorf("searched %v, want %v: %v", searched, toPurge, err)
		}
	}
}
