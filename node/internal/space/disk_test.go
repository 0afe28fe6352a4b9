package space

import (
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/protocol/call"
	"millrace/node/placement"
	"millrace/router/room"
)

// sizedFS is a file system on a disk of a given size.
type sizedFS struct {
	vfs.FS
	total, free uint64
}

func (f *sizedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: f.total, AvailBytes: f.free}, nil
}

// TestSpace shows when a disk begins and ceases to count as nearly full.
func TestSpace(t *testing.T) {
	const gib = 1 << 30
	fs := &sizedFS{FS: vfs.NewMem(), total: 20 * gib}
	s := &Disk{FS: fs, Dir: "/"}
	now := time.Now()
	for i, step := range []struct {
		free, total  uint64
		full         time.Duration // time since a flush met a full disk; 0: never
		low, changed bool
	}{
		{2 * gib, 20 * gib, 0, false, false},
		{gib, 20 * gib, 0, false, false},
		{gib - 1, 20 * gib, 0, true, true},
		{gib / 4, 20 * gib, 0, true, false},
		{gib, 20 * gib, 0, true, false},
		{gib + gib/8, 20 * gib, 0, false, true},
		{3 * gib, 1000 * gib, 0, false, false}, // the reserve is at most 2 GiB
		{2*gib - 1, 1000 * gib, 0, true, true},
		{900 * gib, 1000 * gib, 0, false, true},
		{900 * gib, 1000 * gib, fullFor - time.Second, true, true},
		{900 * gib, 1000 * gib, fullFor, false, true},
	} {
		fs.free, fs.total = step.free, step.total
		s.fullAt.Store(0)
		if step.full > 0 {
			s.fullAt.Store(now.Add(-step.full).UnixNano())
		}
		changed, err := s.Check(now)
		if scarce := step.free < min(step.total/40, gib) || step.full > 0 && step.full < fullFor; s.scarce.Load() != scarce {
			t.Errorf("step %d: scarce is %v", i, !scarce)
		}
		if err != nil || s.low.Load() != step.low || changed != step.changed {
			t.Errorf("step %d: low %v, changed %v, %v", i, s.low.Load(), changed, err)
		}
	}
}

func TestReserveOfSmallDisks(t *testing.T) {
	for totalMiB, wantMiB := range map[uint64]uint64{100: 20, 640: 128, 1024: 128, 2560: 128, 5120: 256} {
		if got := reserveOf(totalMiB << 20); got != wantMiB<<20 {
			t.Errorf("a disk of %d MiB has a reserve of %d bytes, want %d MiB", totalMiB, got, wantMiB)
		}
	}
}

// TestLastRoom shows which data of other replicas a nearly full disk takes.
func TestLastRoom(t *testing.T) {
	const mib = 1 << 20
	s := &Disk{FS: &sizedFS{FS: vfs.NewMem(), total: 1000 << 30, free: 100 * mib}, Dir: "/"} // the last room is 64 MiB
	if _, err := s.Check(time.Now()); err != nil {
		t.Fatal(err)
	}
	for i, tc := range []struct {
		bytes     int64
		leaderLow bool
		want      bool
	}{
		{10 * mib, false, true},  // 20 of the 36 MiB above the last room, for log and state
		{10 * mib, false, false}, // 16 are left
		{8 * mib, false, true},
		{smallAppend, false, true},
		{smallAppend + 1, false, false},
		{10 * mib, true, true},  // 20 of the last room; 44 are left
		{25 * mib, true, false}, // more than the disk has
	} {
		if err := s.Takes(tc.bytes, func() bool { return tc.leaderLow }); (err == nil) != tc.want {
			t.Errorf("%d: %d bytes: %v", i, tc.bytes, err)
		}
	}
}

// The logs give their room back well before a write is refused, and the sooner the faster the disk fills. Until
// then, that room counts as free for all that slows writers or moves replicas.
func TestHeldLogsGiveWay(t *testing.T) {
	const gib = 1 << 30
	fs := &sizedFS{FS: vfs.NewMem(), total: 100 * gib} // the reserve is 2 GiB
	s := &Disk{FS: fs, Dir: "/", LogsHeld: func() int64 { return 30 * gib }}
	for _, tc := range []struct {
		free  uint64
		tight bool
	}{{7 * gib, false}, {5 * gib, true}, {5 * gib, false}, {4*gib - 1, true}, {4*gib - 1, true}, {20 * gib, false}} {
		fs.free = tc.free
		if _, err := s.Check(time.Now()); err != nil {
			t.Fatal(err)
		}
		if s.tight.Load() != tc.tight || s.short.Load() || s.low.Load() || s.Usage().Used != 70*gib-tc.free {
			t.Errorf("%d bytes free: tight %v, short %v, low %v, %+v", tc.free, s.tight.Load(), s.short.Load(), s.low.Load(), s.Usage())
		}
	}
}

// A shard is full when more than half of its replicas are on full disks. Its leader refuses what needs
// room then, though its own disk has some. It refuses deliveries only when half of their reserves is gone.
func TestFullShards(t *testing.T) {
	m := &placement.Map{Shards: []placement.Shard{
		{ID: 1, Replicas: []string{"a", "b", "c"}}, {ID: 2, Replicas: []string{"a", "c", "d"}}, {ID: 3, Replicas: []string{"a", "d"}}, {ID: 4, Replicas: []string{"b"}},
	}}
	for _, tc := range []struct {
		name    string
		b, c, d room.Stage // a has room
		want    map[uint32]room.Stage
	}{
		{"two are low", room.Low, room.Low, room.Enough, map[uint32]room.Stage{1: room.Low, 4: room.Low}},
		{"and one is away", room.Low, room.Low, diskAway, map[uint32]room.Stage{1: room.Low, 2: room.Low, 4: room.Low}},
		{"one of them is scarce", room.Scarce, room.Low, room.Enough, map[uint32]room.Stage{1: room.Low, 4: room.Scarce}},
		{"both are scarce", room.Scarce, room.Scarce, room.Enough, map[uint32]room.Stage{1: room.Scarce, 4: room.Scarce}},
		{"one is scarce, and one is away", room.Enough, room.Scarce, diskAway, map[uint32]room.Stage{2: room.Scarce}},
		{"one is exhausted", room.Exhausted, room.Scarce, room.Enough, map[uint32]room.Stage{1: room.Scarce, 4: room.Exhausted}},
		{"one is away", room.Enough, room.Enough, diskAway, map[uint32]room.Stage{}},
	} {
		full := fullShards(m, func(node string) room.Stage {
			return map[string]room.Stage{"b": tc.b, "c": tc.c, "d": tc.d}[node]
		})
		if !maps.Equal(full, tc.want) {
			t.Errorf("%s: full are %v, want %v", tc.name, full, tc.want)
		}
		s := new(Disk)
		s.full.Store(&full)
		for _, shard := range m.Shards {
			for name, from := range map[string]room.Stage{"XADD": room.Low, "XREADGROUP": room.Scarce, "XACK": diskAway} {
				argv := [][]byte{[]byte(name)}
				for range 10 {
					argv = append(argv, []byte("x"))
				}
				if got := refuses(s, &call.Call{Shard: shard.ID, Kind: call.Write, Cmds: [][][]byte{argv}}); got != (tc.want[shard.ID] >= from) {
					t.Errorf("%s: %s to shard %d: refused is %v", tc.name, name, shard.ID, got)
				}
			}
		}
	}
}
