package script

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/lang/lua"
	"millrace/resp"
)

// Commands lists the commands of this package.
var Commands = []*keyspace.Command{&evalCmd, &evalSHACmd, &existsCmd, &flushCmd, &loadCmd}

// Machine is what scripts need of the state machine, beyond keyspace.Machine.
type Machine interface {
	// Scripts returns the State of the shard. Only a write may call it.
	Scripts() *State
	// InExec reports whether the call has other commands beside the script.
	InExec() bool
	// RunForScript runs a command that a script calls. redirected says that its reply is a redirect. A command that needs
	// a cold block returns an error, which ends the script.
	RunForScript(c *keyspace.Command, argv [][]byte) (reply resp.Value, redirected bool, err error)
}

// State is the memory of the scripts of one shard. The goroutine that applies records owns it.
type State struct {
	compiled compileCache
	inRecord bool     // between BeginRecord and EndRecord
	observer Observer // nil: scripts are not counted
	observed bool     // whether those of this record are; see SetProposed

	// The other fields belong to the call that is being applied.
	hasScript  bool            // whether it has the budget of scripts; see raiseBudget
	left       allowance       // valid with hasScript
	lastScript digest          // the one that it has fetched last
	fetched    *lua.Script     // that script, if the call may run it again without a look at the state; otherwise nil
	fetchedAs  identity        // of fetched
	meter      *tombstoneMeter // at level 3; nil before its first script
	abort      *resp.Value     // the refusal with which a script has the whole call undone; nil: none
	running    identity        // the script that runs, or that ran last
	found      bool            // whether the command that runs has set running
}

func stateOf(tx *keyspace.Tx) *State { return tx.Machine.(Machine).Scripts() }

// BeginCall forgets the last call.
func (s *State) BeginCall() {
	s.hasScript, s.fetched, s.meter, s.abort = false, nil, nil, nil
	s.running, s.fetchedAs = identity{}, identity{}
	if !s.inRecord {
		s.compiled.unpin()
	}
}

// BeginRecord says that the calls up to EndRecord are those of one record. A call outside of a record is a record by itself.
func (s *State) BeginRecord() {
	s.inRecord = true
	s.compiled.unpin()
}

// EndRecord ends the record.
func (s *State) EndRecord() { s.inRecord, s.running.source = false, nil }

// Aborted reports whether a script wants its call to be undone.
func (s *State) Aborted() bool { return s.abort != nil }

// Refusal returns the reply to a call that is undone, because it was aborted or has spent its budget. It is nil if the call
// has run no script, or is an EXEC whose other commands have spent the budget.
func (s *State) Refusal(tx *keyspace.Tx, exec bool) *resp.Value {
	if s.abort != nil || !s.hasScript || exec && tx.Metered() && !s.left.exceeded {
		return s.abort
	}
	tx.CountJob(keyspace.OverBudget)
	if s.observed && s.running.source != nil {
		s.observer.Count(s.running.sha, s.running.source, Counts{OverBudget: 1})
	}
	if !tx.Metered() {
		return &errLevel3Budget
	}
	refusal := s.left.refusal(tx)
	refusal.Str = fmt.Appendf(refusal.Str, " Its SHA-1 is %x; see millrace script list.", s.running.sha)
	return &refusal
}
