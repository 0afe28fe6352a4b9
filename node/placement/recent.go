package placement

import (
	"slices"
	"time"

	"millrace/internal/protocol/call"
)

const (
	// staysFor is the time that a shard stays after its leadership or a replica has moved because of a load.
	staysFor = 10 * time.Minute
	// leftFor is the time for which it does not go back to the node that it has left.
	leftFor = time.Hour
	// splitPause is the least time between two automatic splits.
	splitPause = 30 * time.Minute
)

// recent is what a controller remembers of loads and of the steps that it took because of them. A new
// controller remembers nothing.
type recent struct {
	loads map[uint32]call.Load // the last one of each shard that was measured for long enough
	moves map[uint32][]leaving // of the last hour, the oldest first
	disk  time.Time            // when a replica last left a full disk
	split time.Time            // when a shard was last split automatically
}

// leaving says that a shard has left a node.
type leaving struct {
	node string
	at   time.Time
}

func newRecent() *recent {
	return &recent{loads: make(map[uint32]call.Load), moves: make(map[uint32][]leaving)}
}

// view adds to the view of a shard what is remembered of it. The load that the last leader has measured counts until
// the new one knows its own.
func (r *recent) view(shard uint32, v *ShardView, now time.Time) {
	if l := v.Status.Load; l.Seconds >= knownLoad {
		r.loads[shard] = l
	} else if old, ok := r.loads[shard]; ok {
		old.Seconds = min(old.Seconds, knownLoad) // it cannot split the shard
		v.Status.Load = old
	}
	r.moves[shard] = slices.DeleteFunc(r.moves[shard], func(l leaving) bool { return now.Sub(l.at) >= leftFor })
	for _, l := range r.moves[shard] {
		v.Left = append(v.Left, l.node)
		v.Stays = v.Stays || now.Sub(l.at) < staysFor
	}
}

// taken remembers a step that was taken.
func (r *recent) taken(s *Step, now time.Time) {
	if s.Left != "" {
		r.moves[s.Shard] = append(r.moves[s.Shard], leaving{s.Left, now})
	}
	if s.Why == fullDisk {
		r.disk = now
	}
	if len(s.Argv) > 0 && s.Argv[0] == "SHARD.SPLIT" {
		r.split = now
	}
}

// forget drops the shards that are gone.
func (r *recent) forget(m *Map) {
	for shard := range r.moves {
		if m.Shard(shard) == nil {
			delete(r.moves, shard)
			delete(r.loads, shard)
		}
	}
}
