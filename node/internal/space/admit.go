package space

import (
	"bytes"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/timing"
	"millrace/internal/format/growth"
	"millrace/internal/format/intent"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/node/internal/tiering/keeper"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router/room"
	"millrace/state"
	"millrace/state/script"
	"millrace/stream/protocol"
)

// A leader decides what the disks mean for a call before it enters the log, so replicas need not agree about them:
//
//	room     the leader
//	short    slows the writers of streams whose uploads lag, or keeps these streams from growing if uploads have stalled
//	low      keeps everything from growing
//	scarce   also refuses deliveries, and the XADDs that free as much as they add, because the log grows with them
//
// Only the run of an XADD or a script shows whether it grows anything. So these are marked, and the state machine refuses them.
// From feature level 5 on, the table of package room decides instead. It lets the writes pass that may keep a job.

var noSpace = call.Result{Err: call.ErrNoSpace}

var errLagging = resp.Err("NOSPACE Uploads of the stream to the bucket have stalled, and the disks are short of room. The command was not done.")

// Admit returns the call that the shard gets for c: c itself, or a changed copy. If it returns nil, res is the answer.
func (s *Disk) Admit(c *call.Call, featureLevel func() uint8) (_ *call.Call, res call.Result) {
	mayLag := s.Brake != nil && s.ShortFor(c.Shard) && (c.Kind == call.Write || asksRoom(c))
	if mayLag && !s.Lacking(c.Shard) {
		if c, res = s.brakeLagging(c, featureLevel()); c == nil {
			return nil, res
		}
	}
	if stage := s.stageFor(c); stage != room.Enough { // last, because the shard must get each call that the ledger has let in
		return s.ration(c, stage, featureLevel())
	}
	return c, res
}

// stageFor returns the stage that counts for c: that of this disk, of the disks of most replicas, or of its user's limit.
// It is room.Enough for a call that writes no data.
func (s *Disk) stageFor(c *call.Call) room.Stage {
	stage := max(s.Stage(), s.FullShard(c.Shard), room.Stage(c.UserStage))
	if stage != room.Enough && c.Shard != placement.MetaShard && (c.Kind == call.Write || c.Kind == call.Block || asksRoom(c)) {
		return stage
	}
	return room.Enough
}

// ration is admit from the stage room.Low on.
func (s *Disk) ration(c *call.Call, stage room.Stage, featureLevel uint8) (_ *call.Call, res call.Result) {
	if featureLevel < level.TakingStopsFirst {
		return s.try(c, stage, featureLevel)
	}
	p := room.ProfileOf(c.Cmds)
	p.UserOnly = max(s.Stage(), s.FullShard(c.Shard)) < room.Scarce
	r := s.Ledger.Judge(p, c.Lane, stage)
	switch r.Verdict {
	case room.Refuse:
		return nil, noSpace
	case room.Admit:
		return withoutHandovers(c), res
	}
	if r.Stage >= room.Scarce {
		c = withScripts(c, script.WithoutTakes)
	}
	c = s.measured(c, &r, featureLevel)
	if r.Verdict == room.Pass || r.Verdict == room.Share {
		return c, res
	}
	if c, res = s.try(c, r.Stage, featureLevel); c == nil {
		s.Ledger.Settle(&r, growth.Report{})
	}
	return c, res
}

// try is admit for a call that may run only if it does not grow the data.
func (s *Disk) try(c *call.Call, stage room.Stage, featureLevel uint8) (_ *call.Call, res call.Result) {
	scriptRoom := script.RoomLow
	if stage == room.Exhausted || stage == room.Scarce && featureLevel < level.TakingStopsFirst {
		scriptRoom = script.RoomScarce
	}
	switch {
	case !grows(c, stage >= room.Scarce):
		return withoutHandovers(withScripts(c, func(cmds [][][]byte) [][][]byte { return script.WithRoom(cmds, scriptRoom) })), res
	case stage == room.Low && featureLevel >= level.AddsWithoutSpace && (s.FullShard(c.Shard) == room.Low || !s.low.Load()):
		return s.withoutGrowth(c, func([][]byte) bool { return true }, noSpace)
	}
	return nil, noSpace // if most replicas have room, one of them is about to lead, and takes the call as it is
}

// measured returns a copy of c that has the limit of a ruling, and settles the ruling when it ends.
//
// The answer to a producer waits a moment. So does the refusal of a script, because asynq repeats it without a pause, and each
// one is in the log. The answer waits and not the call, so a client that gives up meanwhile has lost nothing.
func (s *Disk) measured(c *call.Call, r *room.Ruling, featureLevel uint8) *call.Call {
	tag := new(growth.Tag)
	tag.Times, _ = c.Tag.(timing.Recorder)
	if featureLevel >= level.GrowthLimits {
		tag.Limit = r.Limit
	}
	changed := *c
	changed.Tag = tag
	changed.Done = func(res call.Result) {
		var report growth.Report
		if res.Err == nil {
			report = tag.Report
		}
		slow := s.Ledger.Settle(r, report) && res.Err == nil
		if lacksRoom(res) {
			if slow = true; !hasScript(c) {
				res = noSpace
			}
		}
		if slow {
			time.AfterFunc(s.Ledger.Delay(r.Stage), func() { c.Done(res) })
		} else {
			c.Done(res)
		}
	}
	return &changed
}

// lacksRoom reports whether the state machine has refused a marked call.
func lacksRoom(res call.Result) bool {
	return res.Err == nil && bytes.HasPrefix(res.Reply, []byte("-NOSPACE The disks are nearly full"))
}

func hasScript(c *call.Call) bool {
	return c.Kind == call.Write && slices.ContainsFunc(c.Cmds, script.IsEval)
}

// withScripts returns a copy of c with the commands that mark returns, or c if it has no script.
func withScripts(c *call.Call, mark func(cmds [][][]byte) [][][]byte) *call.Call {
	if !hasScript(c) {
		return c
	}
	marked := *c
	marked.Cmds = mark(c.Cmds)
	return &marked
}

// brakeLagging is admit while room is short.
func (s *Disk) brakeLagging(c *call.Call, featureLevel uint8) (_ *call.Call, res call.Result) {
	b := s.brakeOf(c.Shard, c.Cmds...)
	switch {
	case b.Stalled:
		refusal := call.Result{Reply: resp.Encode(errLagging, int(c.Proto))}
		if featureLevel < level.AddsWithoutSpace && slices.ContainsFunc(c.Cmds, isXAdd) {
			return nil, refusal
		}
		return s.withoutGrowth(c, func(argv [][]byte) bool { return s.brakeOf(c.Shard, argv).Stalled }, refusal)
	case b.Overrun:
		return nil, call.Result{Err: call.ErrOverloaded} // the sender repeats it
	case b.Delay > 0:
		// The reply waits and not the call, because later calls of its connection must not overtake it.
		slowed := *c
		slowed.Done = func(res call.Result) { time.AfterFunc(b.Delay, func() { c.Done(res) }) }
		return &slowed, res
	}
	return c, res
}

// brakeOf returns the hardest brake of the streams to which commands add.
func (s *Disk) brakeOf(shard uint32, cmds ...[][]byte) (all keeper.Brake) {
	slackBytes := reserveOf(s.total.Load()) / slackShare
	for _, argv := range cmds {
		for _, key := range appendsTo(argv) {
			b := s.Brake(shard, key, slackBytes)
			all = keeper.Brake{Delay: max(all.Delay, b.Delay), Overrun: all.Overrun || b.Overrun, Stalled: all.Stalled || b.Stalled}
		}
	}
	return all
}

// appendsTo returns the streams to which a command adds, or for which a router asks for room.
func appendsTo(argv [][]byte) [][]byte {
	switch {
	case len(argv) == 0:
		return nil
	case string(argv[0]) == intent.CmdRoom:
		return argv[min(len(argv), intent.HeadWords):]
	}
	return state.Appends(argv)
}

func isXAdd(argv [][]byte) bool {
	argv = partition.Inner(argv)
	return len(argv) > 2 && command.IsWord(argv[0], "XADD")
}

// withoutGrowth is admit for a call in which the commands that barred selects must not need room. It marks the XADDs and scripts
// among them. refusal is the answer if one of them turns out to need room, or if another command does.
func (s *Disk) withoutGrowth(c *call.Call, barred func(argv [][]byte) bool, refusal call.Result) (*call.Call, call.Result) {
	marked := *c
	marked.Cmds = slices.Clone(c.Cmds)
	var streams [][]byte // of the marked XADDs
	for i, argv := range c.Cmds {
		switch {
		case !barred(argv):
		case isXAdd(argv):
			key := len(argv) - len(partition.Inner(argv)) + 1
			if streams = append(streams, argv[key]); string(argv[key+1]) != op.NoSpaceMark { // a brake may have marked it
				marked.Cmds[i] = op.WithoutSpace(argv, key)
			}
		case script.IsEval(argv):
			marked.Cmds[i] = script.WithRoom(c.Cmds[i:i+1], script.RoomLow)[0]
		case grows(&call.Call{Cmds: c.Cmds[i : i+1]}, false):
			return nil, refusal
		}
	}
	wasted := s.wasted.of(streams)
	if wasted != nil && wasted.Load() >= maxWaste {
		return nil, refusal
	}
	marked.Done = func(res call.Result) {
		if lacksRoom(res) {
			if res = refusal; wasted != nil {
				wasted.Add(int64(room.LogBytes(c.Cmds)))
			}
		}
		c.Done(res)
	}
	return &marked, call.Result{}
}

// maxWaste is how many bytes the refused XADDs of one stream may put into the log between two checks of the disk. Then all its XADDs
// are refused before the log. Otherwise writers that only get NOSPACE could use up the reserve.
const maxWaste = 16 << 10

// waste counts these bytes by the hash of a call's streams. So a refused MULTI does not count against each of its streams, and
// neither does a stream with the same hash tag.
type waste [4096]atomic.Int64

// of returns the counter of a call that adds to some streams, or nil if there are none.
func (w *waste) of(streams [][]byte) *atomic.Int64 {
	if len(streams) == 0 {
		return nil
	}
	var sum uint32
	for _, name := range streams {
		sum = crc32.Update(sum, crc32.IEEETable, name)
	}
	return &w[sum%uint32(len(w))]
}

func (w *waste) reset() {
	for i := range w {
		w[i].Store(0)
	}
}

// withoutHandovers returns c, or a copy of it in which no partition takes the delayed entries of another. Like its own ones, they wait for room.
func withoutHandovers(c *call.Call) *call.Call {
	for i, argv := range c.Cmds {
		if emptied, ok := protocol.WithoutHanded(argv); ok {
			changed := *c
			changed.Cmds = slices.Clone(c.Cmds)
			changed.Cmds[i], c = emptied, &changed
		}
	}
	return c
}

// asksRoom reports whether c is the read with which a router asks for room before it commits a transaction.
func asksRoom(c *call.Call) bool {
	return len(c.Cmds) > 0 && len(c.Cmds[0]) > 0 && string(c.Cmds[0][0]) == intent.CmdRoom
}

// grows reports whether any command of c needs more room. Those commands have the flag by
// which Redis refuses commands when its memory is full, or they deliver entries and room is scarce. Those who
// read from a group also acknowledge and delete, so deliveries and the declarations of workers go on until half of the reserve is gone.
func grows(c *call.Call, scarce bool) bool {
	for _, argv := range c.Cmds {
		if len(argv) == 0 {
			continue
		}
		argv = partition.Inner(argv)
		if len(argv) > 2 && command.IsWord(argv[0], op.NameXChange) { // the client's command counts
			argv = argv[2:]
			if command.IsWord(argv[0], "SCALE") || scarce && command.IsWord(argv[0], "CREATE") {
				return true
			}
		}
		switch cmd, _ := state.Lookup(argv); {
		case cmd == nil:
		case command.Delivers[cmd.Name] || cmd.Declares(argv):
			if scarce {
				return true
			}
		case cmd.NeedsRoom():
			return true
		}
	}
	return false
}
