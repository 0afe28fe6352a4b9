package state

import (
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/state/script"
	"millrace/stream"
)

// call is the transaction of one call. It is also the machine through which a command runs others.
type call struct {
	stream.Tx

	state      *State        // nil in a read
	redirected bool          // whether the check of the keys of the last command has answered a redirect
	several    bool          // whether the call has more than one command
	removed    bool          // whether a command has removed something; see keyspace/take.go
	claimed    int           // about the bytes of the elements that commands have named and removed; zero: none
	added      int           // bytes; see noteGrowth
	removals   removals      // see growth.go
	aborted    *resp.Value   // the refusal that abort has got, or nil
	refused    *resp.Value   // the refusal of an EXEC that has lost a condition, or nil; see condition.go
	wrote      bool          // whether a command before that one may have changed something
	changes    uint64        // the commands that have changed something
	overspent  bool          // whether the call was undone because it has exceeded the budgets of an EXEC or a script
	reply      [1]resp.Value // of a call with one command
}

var (
	_ keyspace.Machine = (*call)(nil)
	_ script.Machine   = (*call)(nil)
	_ txn.Machine      = (*call)(nil)
)

// callOf returns the call that embeds tx.
func callOf(tx *keyspace.Tx) *call { return tx.Machine.(*call) }

// begin completes a call whose transaction was just reset. It has no budget yet.
func (tx *call) begin(s *State, r kv.Reader, nowMS int64) {
	tx.NowMS, tx.Level, tx.FirstSlot, tx.LastSlot = nowMS, s.recordLevel(), s.firstSlot, s.lastSlot
	tx.KV, tx.Types, tx.Machine, tx.Budget = r, types, tx, math.MaxInt
	tx.redirected, tx.aborted, tx.removed, tx.claimed = false, nil, false, 0
	tx.overspent, tx.Trial = false, false
	tx.refused, tx.wrote, tx.changes = nil, false, 0
	tx.removals, tx.added = removals{}, 0
}

// abort returns the error with which a command has its call undone and refused. The call must have a budget.
func (tx *call) abort(refusal resp.Value) error {
	tx.aborted = &refusal
	return keyspace.ErrOverspent
}

// writing begins a call that writes into b. The result is valid until the next one.
func (s *State) writing(b kv.Batch, nowMS int64) (*call, error) {
	if s.store.Sys == nil {
		if err := s.streams.Load(b); err != nil {
			return nil, err
		}
	}
	s.streams.BeginCall()
	s.scripts.BeginCall()
	s.intents.BeginCall()
	tx := &s.tx
	tx.Reset(&s.streams, nil)
	tx.begin(s, b, nowMS)
	tx.state, tx.Batch, tx.Level = s, b, max(tx.Level, s.store.Sys.Level)
	if s.proposed { // otherwise each replica would count the call
		tx.KeySampler = s.keys
	}
	return tx, nil
}

// Lookup implements keyspace.Machine.
func (*call) Lookup(argv [][]byte) (*keyspace.Command, *resp.Value) { return Lookup(argv) }

// Scripts implements script.Machine.
func (tx *call) Scripts() *script.State { return &tx.state.scripts }

// InExec implements script.Machine.
func (tx *call) InExec() bool { return tx.several }

// Intents implements txn.Machine.
func (tx *call) Intents() *txn.State { return &tx.state.intents }

// Run implements keyspace.Machine.
func (tx *call) Run(argv [][]byte) (resp.Value, error) {
	in := invoke(argv)
	v, _, err := tx.run(&in)
	if tx.Level >= level.MissesNameAllBlocks && tx.IsMiss(err) { // otherwise each block of a command's IDs would cost a repetition
		return v, keyspace.FirstError(tx.CompleteMiss(in.Cmd, in.Args), tx.Miss())
	}
	return v, err
}

// RunForScript implements script.Machine.
func (tx *call) RunForScript(c *keyspace.Command, argv [][]byte) (v resp.Value, redirected bool, err error) {
	v, _, err = tx.run(&keyspace.Invocation{Cmd: c, Args: argv, DB: tx.DB})
	if tx.IsMiss(err) {
		return v, false, keyspace.FirstError(tx.CompleteMiss(c, argv), tx.Miss())
	}
	redirected, tx.redirected = tx.redirected, false
	return v, redirected, err
}

// Redirect implements txn.Machine.
func (tx *call) Redirect(argv [][]byte) (*partition.Redirect, error) {
	if _, _, enveloped := partition.Unwrap(argv); !enveloped && !tx.Store.Sys.Partitioned {
		return nil, nil
	}
	in := invoke(argv)
	o, err := tx.CheckKeys(&in)
	return o.Redirect, err
}

// MayNeedCold implements txn.Machine.
func (tx *call) MayNeedCold(argv [][]byte) (bool, error) {
	in := invoke(argv)
	return tx.NeedsRehearsal(&in)
}

// run runs one command of a write. ran is false if its arguments or its keys have kept it from running.
func (tx *call) run(in *keyspace.Invocation) (v resp.Value, ran bool, err error) {
	s, c := tx.state, in.Cmd
	switch {
	case in.Malformed != nil:
		return *in.Malformed, false, nil
	case c == nil || c.Run == nil:
		return v, false, fmt.Errorf("%w: %q", ErrUnknownCommand, command.Printable(in.Args[0], 64))
	}
	if in.Enveloped || s.store.Sys.Partitioned {
		switch o, err := tx.CheckKeys(in); {
		case err != nil:
			return v, false, fmt.Errorf("stream: %s: %w", c.Name, err)
		case o.Stands():
			tx.redirected = o.Redirect != nil
			return o.Reply(), false, nil
		}
	}
	if s.streams.HasMirrors() {
		if refusal := tx.RefuseMirrored(c, in.Args); refusal != nil {
			v = stream.NameRoots(in, *refusal)
			tx.WithoutPrefix(&v)
			return v, false, nil
		}
	}
	if tx.Metered() && c.Group != keyspace.ScriptGroup { // a script only declares its keys
		for _, i := range c.KeyIndexes(in.Args) {
			tx.SpendOnKey(in.Args[i])
		}
		if tx.Exhausted() {
			return v, true, keyspace.ErrOverspent
		}
	}
	tx.Changed = false
	written := tx.Written
	if tx.Metered() && c.Group == "stream" {
		tx.MeterStreamCommand(c, in.Args, c.Is(command.Write), func() { v, err = tx.runChecked(in) })
	} else {
		v, err = tx.runChecked(in)
	}
	tx.redirected = false // a command that this one has run may have set it
	if err != nil {
		return v, true, fmt.Errorf("stream: %s: %w", c.Name, err)
	}
	if tx.Changed {
		tx.changes++
		tx.noteRemoval(&c.Command, in.Args, &v)
	} else if !c.Is(command.Write) {
		tx.removals.noteRead(&c.Command, in.Args, &v)
	}
	if tx.Changed && c.NeedsRoom() {
		tx.noteGrowth(in.Args, written)
	}
	if in.Enveloped {
		v = stream.NameRoots(in, v)
	}
	if tx.WithoutPrefix(&v); v.IsErr() && c.Group == keyspace.ScriptGroup {
		v = script.AsClientError(v)
	}
	return v, true, nil
}

// noteRemoval notes for taken and for the report of growth what a command has removed, if anything.
func (tx *call) noteRemoval(c *command.Command, argv [][]byte, reply *resp.Value) {
	removes, deliversOnce := keyspace.Removes(c), keyspace.DeliversOnce(c, argv)
	tx.removed = tx.removed || removes || deliversOnce
	ofElements := removes && c.Group != "generic" && c.Group != "string" || c.Name == "xdel" || c.Name == "xdelex"
	if removes || ofElements || deliversOnce {
		tx.removals.noteRemoval(c, argv, reply)
	}
	if removes && (keyspace.Claims(c) || keyspace.Pops(c)) || ofElements && tx.DB != 0 {
		tx.removed, tx.claimed = true, tx.claimed+1+len(argv[len(argv)-1])
	}
}

// taken reports whether the call, which has these replies, may have taken jobs, and returns about their bytes.
func (tx *call) taken(replies []resp.Value) (bytes int, took bool) {
	if !tx.removed {
		return 0, false
	}
	all := resp.Array(replies...)
	return tx.claimed + keyspace.ReplyMemory(&all), tx.claimed > 0 || keyspace.HasString(all)
}

// runChecked is the part of run behind the checks.
func (tx *call) runChecked(in *keyspace.Invocation) (resp.Value, error) {
	refusal, err := tx.RefuseUnits(in.Cmd, in.Args)
	if err != nil {
		return resp.Value{}, err
	}
	if refusal != nil {
		return *refusal, tx.EndCommand()
	}
	v, err := tx.RefuseHeavyPattern(tx.runBare(in.Cmd, in.Args))
	if err != nil {
		return v, err
	}
	return v, tx.EndCommand()
}

// runBare runs the code of a command without any check. A refusal comes back in the words of the feature level.
func (tx *call) runBare(c *keyspace.Command, argv [][]byte) (resp.Value, error) {
	v, err := c.Run(tx.Keyspace(), argv)
	if v.IsErr() {
		v = detail.ShownAt(tx.Level, &v)
	}
	return v, err
}

// LastCall returns the transaction of the last call of Apply. Through it, the tests of the packages below look at their caches.
func (s *State) LastCall() *stream.Tx {
	s.tx.UseCaches(&s.streams)
	return &s.tx.Tx
}
