package space

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/node/internal/tiering/keeper"
	"millrace/node/placement"
	"millrace/router/room"
	"millrace/state/script"
)

// admitLine returns what s makes of a write, and the channel of its answer.
func admitLine(s *Disk, line string, featureLevel uint8) (*call.Call, call.Result, chan call.Result) {
	done := make(chan call.Result, 1)
	c := &call.Call{Shard: 1, Kind: call.Write, Proto: 2, Cmds: [][][]byte{bytes.Fields([]byte(line))}, Done: func(res call.Result) { done <- res }}
	admitted, res := s.Admit(c, func() uint8 { return featureLevel })
	return admitted, res, done
}

// These XADDs must not reach the log.
func TestXAddsThatAreNotTried(t *testing.T) {
	for _, tc := range []struct {
		name  string
		most  room.Stage // of the replicas
		level uint8
		after int // refused XADDs of 8 KiB
		tried bool
	}{
		{"room is low", room.Low, level.Four, 1, true},
		{"its refusals fill the log", room.Low, level.Four, 2, false},
		{"room is scarce", room.Scarce, level.Four, 0, false},
		{"replicas do not know the mark", room.Low, level.Three, 0, false},
		{"another replica is about to lead", room.Enough, level.Four, 0, false},
	} {
		s, line := new(Disk), "XADD s MAXLEN 1 * k "+strings.Repeat("v", 8<<10)
		s.low.Store(true)
		s.full.Store(&map[uint32]room.Stage{1: tc.most})
		for range tc.after {
			c, _, _ := admitLine(s, line, tc.level)
			c.Done(call.Result{Reply: []byte("-NOSPACE The disks are nearly full\r\n")})
		}
		if c, res, _ := admitLine(s, line, tc.level); (c != nil) != tc.tried || errors.Is(res.Err, call.ErrNoSpace) == tc.tried {
			t.Errorf("%s: tried: %t, %v", tc.name, c != nil, res.Err)
		}
	}
}

// A leader with room slows a lagging stream for the disk of one follower.
func TestShortFollowerSlowsWriters(t *testing.T) {
	const delay = 10 * time.Millisecond
	m := &placement.Map{Shards: []placement.Shard{{ID: 1, Replicas: []string{"a", "b", "c"}}}}
	s := &Disk{Brake: func(uint32, []byte, uint64) keeper.Brake { return keeper.Brake{Delay: delay} }}
	for short, slowed := range map[string]bool{"c": true, "d": false} {
		s.shorts.Store(new(shortShards(m, func(node string) bool { return node == short })))
		c, _, done := admitLine(s, "XADD s * k v", level.Four)
		start := time.Now()
		c.Done(call.Result{Reply: []byte("+OK\r\n")})
		atOnce := len(done) == 1
		if res := <-done; string(res.Reply) != "+OK\r\n" || slowed && time.Since(start) < delay || !slowed && !atOnce {
			t.Errorf("%s is short: %q after %v", short, res.Reply, time.Since(start))
		}
	}
}

func TestFullDisksTakeNoHandover(t *testing.T) {
	s := new(Disk)
	d := intent.Delivery{Path: intent.Below(nil, 0), Cmds: [][][]byte{bytes.Fields([]byte("_XTAKE {p0.1}s 7 entries"))}}
	c := &call.Call{Shard: 1, Kind: call.Write, Cmds: [][][]byte{intent.Command(intent.CmdDeliver, 0, 0, d.Append(nil))}}
	for _, low := range []bool{true, false} {
		s.low.Store(low)
		admitted, _ := s.Admit(c, func() uint8 { return level.Four })
		if bytes.Contains(admitted.Cmds[0][3], []byte("entries")) == low {
			t.Errorf("with low=%t the shard gets %q", low, admitted.Cmds)
		}
	}
}

// Workers must be able to drain the lists that have filled a disk.
func TestRoomForLists(t *testing.T) {
	for line, want := range map[string]bool{
		"LPUSH l a": true, "RPUSHX l a": true, "LSET l 0 a": true, "LINSERT l AFTER a b": true,
		"LPOP l": false, "LREM l 0 a": false, "LTRIM l 0 1": false, "RPOPLPUSH l m": false, "LMOVE l m LEFT LEFT": false,
	} {
		if got := grows(&call.Call{Cmds: [][][]byte{bytes.Fields([]byte(line))}}, true); got != want {
			t.Errorf("%s needs room: %v", line, got)
		}
	}
}

func TestSpaceMarksScripts(t *testing.T) {
	eval := [][]byte{[]byte("EVAL"), []byte("return 1"), []byte("0")}
	for _, tc := range []struct {
		stage room.Stage
		level uint8
		want  script.Context
	}{
		{room.Enough, level.Five, script.Context{}},
		{room.Low, level.Five, script.Context{Room: script.RoomLow}},
		{room.Scarce, level.Four, script.Context{Room: script.RoomScarce}},
		{room.Scarce, level.Five, script.Context{Room: script.RoomLow, NoTakes: true}},
		{room.Exhausted, level.Five, script.Context{Room: script.RoomScarce, NoTakes: true}},
	} {
		s := new(Disk)
		s.full.Store(&map[uint32]room.Stage{1: tc.stage})
		c := &call.Call{Shard: 1, Kind: call.Write, Cmds: [][][]byte{script.Context{}.Call(eval, false)}}
		marked, _ := s.Admit(c, func() uint8 { return tc.level })
		if want := tc.want.Call(eval, false); marked == nil || !slices.EqualFunc(marked.Cmds[0], want, bytes.Equal) {
			t.Errorf("stage %d at level %d: marked as %v, want %q", tc.stage, tc.level, marked, want)
		}
	}
}

// refuses reports whether s keeps c out of the log at feature level 3, which has no exceptions.
func refuses(s *Disk, c *call.Call) bool {
	admitted, _ := s.Admit(c, func() uint8 { return level.Three })
	return admitted == nil
}

// TestSpaceRefuses shows which commands are refused while the disk is nearly full.
func TestSpaceRefuses(t *testing.T) {
	s := new(Disk)
	ask := func(shard uint32, kind call.Kind, cmds ...string) bool {
		c := &call.Call{Shard: shard, Kind: kind}
		for _, cmd := range cmds {
			argv := [][]byte{[]byte(cmd)}
			for range 10 { // as many as any of them needs
				argv = append(argv, []byte("x"))
			}
			c.Cmds = append(c.Cmds, argv)
		}
		return refuses(s, c)
	}
	if ask(1, call.Write, "XADD") {
		t.Error("refused while there is room")
	}
	s.low.Store(true)
	for _, tc := range []struct {
		want  bool
		shard uint32
		kind  call.Kind
		cmds  []string
	}{
		{true, 1, call.Write, []string{"XADD"}},
		{true, 1, call.Write, []string{"xdel", "xadd"}},
		{false, 1, call.Write, []string{"XDEL", "DEL", "XTRIM", "XACK"}},
		{false, 1, call.Read, []string{"XRANGE"}},
		{true, 1, call.Read, []string{"_ROOM"}},
		{false, 1, call.Write, []string{"_BEGIN", "_DELIVER", "_END", "_FORGET"}},
		{false, placement.MetaShard, call.Write, []string{"NODE.STATE"}},
		{false, 1, call.Write, nil}, // a record that the shard itself proposes
	} {
		if got := ask(tc.shard, tc.kind, tc.cmds...); got != tc.want {
			t.Errorf("%v of shard %d: refused is %v", tc.cmds, tc.shard, got)
		}
	}
	for _, scarce := range []bool{false, true} {
		s.scarce.Store(scarce)
		for _, kind := range []call.Kind{call.Write, call.Block} {
			if got := ask(1, kind, "XREADGROUP"); got != scarce {
				t.Errorf("half of the reserve is gone: %v; XREADGROUP is refused: %v", scarce, got)
			}
		}
		if ask(1, call.Write, "XACK", "XDEL", "DEL") || ask(1, call.Block, "XREAD") {
			t.Error("a command that takes no room is refused")
		}
	}
}

// A worker can start for as long as it can get entries.
func TestDeclarationsNeedNoRoom(t *testing.T) {
	for line, passes := range map[string]bool{
		"XGROUP CREATE s g 0 MKSTREAM":                                true,
		"XGROUP CREATECONSUMER s g c":                                 true,
		"XGROUP CFGSET s g PAUSED NO":                                 true,
		"XSCHED SET s beat EVERY 1h * f v":                            true,
		"XSCHED SET s beat EVERY 1h * f " + strings.Repeat("v", 5000): false,
	} {
		c := &call.Call{Cmds: [][][]byte{bytes.Fields([]byte(line))}}
		if grows(c, false) == passes || !grows(c, true) {
			t.Errorf("%.40s needs room: %v; when room is scarce: %v", line, grows(c, false), grows(c, true))
		}
	}
}

// A command in an envelope needs room as it does without one. Merged reads close partitions, and must go on.
func TestRoomForEnvelopes(t *testing.T) {
	for line, needs := range map[string]bool{"XADD {p0.0}s * k v": true, "XACK {p0.0}s g 1-0": false, "_XCLOSE 1-0 {p0.0}s": false} {
		c := &call.Call{Cmds: [][][]byte{partition.Stamp{Number: 1, Version: 1}.Wrap(bytes.Fields([]byte(line)))}}
		if grows(c, true) != needs {
			t.Errorf("%s needs room: %v", line, !needs)
		}
	}
}

// A change of a partitioned stream needs the room that the client's command would need.
func TestChangesNeedRoom(t *testing.T) {
	for line, want := range map[string][2]bool{ // when the disk is nearly full, and when room is scarce
		"_XCHANGE s DEL":                 {false, false},
		"_XCHANGE s CREATE k 1 2":        {false, true},
		"_XCHANGE s XGROUP CREATE s g 0": {false, true},
		"_XCHANGE s SCALE 2 1 1 2":       {true, true},
	} {
		c := &call.Call{Cmds: [][][]byte{bytes.Fields([]byte(line))}}
		if got := [2]bool{grows(c, false), grows(c, true)}; got != want {
			t.Errorf("%s: got %v, want %v", line, got, want)
		}
	}
}
