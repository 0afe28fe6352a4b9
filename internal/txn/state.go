package txn

import (
	"millrace/internal/format/cold"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// Commands lists the commands of this package.
var Commands = []*keyspace.Command{
	&abandonedCmd, &beginCmd, &deliverCmd, &endCmd, &floorsCmd, &forgetCmd, &loadIntentCmd, &mayMissCmd, &receiptsCmd, &rehearseCmd, &roomCmd,
	&settledCmd,
}

// Machine is what intents need of the state machine, beyond keyspace.Machine.
type Machine interface {
	// Intents returns the State of the shard. Only a write may call it.
	Intents() *State
	// Redirect returns the redirect that a command would get now, or nil. The command may be in an envelope. It changes nothing.
	Redirect(argv [][]byte) (*partition.Redirect, error)
	// MayNeedCold reports whether a command may need a cold block now. The command may be in an envelope.
	MayNeedCold(argv [][]byte) (bool, error)
}

// State is the memory of the intents of one shard. The goroutine that applies records owns it.
type State struct {
	// Wake is called after each commit of an Unattended intent, so that the node need not poll. It may be nil, and must not block.
	Wake       func()
	unattended bool // whether the batch has such an intent

	running int // the number of the latest command that a _DELIVER has run in this call, from 1; zero in other calls
	refused int // the number of the command that gets refusal; zero outside of Repeat
	refusal *resp.Value

	lost      [][]byte    // the TIERLOST replies that the _DELIVER of this call has brought
	rehearsed *resp.Value // see Rehearsed
}

func stateOf(tx *keyspace.Tx) *State { return tx.Machine.(Machine).Intents() }

// Delivering reports whether the command that runs is one of a part. Its redirect goes into the receipt, and only couriers follow it.
func Delivering(tx *keyspace.Tx) bool { return tx.Batch != nil && stateOf(tx).running > 0 }

// BeginCall forgets the last call.
func (s *State) BeginCall() { s.running, s.lost, s.rehearsed = 0, nil, nil }

// Rehearsed returns the reply of the last call if that was a rehearsal, which the caller must undo. Otherwise it returns nil.
func (s *State) Rehearsed() *resp.Value { return s.rehearsed }

// RefusalOfLost returns the reply of a command in a _DELIVER that has missed a block which is known to be lost, or nil.
func (s *State) RefusalOfLost(m *cold.Miss) *resp.Value {
	for _, text := range s.lost {
		if m.LostIn(string(text)) {
			return new(resp.Err(string(text)))
		}
	}
	return nil
}

// Committed is called after each commit of a batch.
func (s *State) Committed() {
	if s.unattended && s.Wake != nil {
		s.Wake()
	}
	s.unattended = false
}

// MayRepeat reports whether the last call was a _DELIVER that has run a command, and was no repetition itself.
func (s *State) MayRepeat() bool { return s.running > 0 && s.refused == 0 }

// Repeat calls apply, which repeats a _DELIVER that was undone because of its latest command. Otherwise the intent would stay
// open for ever. The repetition ends before that command. If the command is the first, refusal is its reply.
func (s *State) Repeat(refusal *resp.Value, apply func()) {
	s.refused, s.refusal = s.running, refusal
	apply()
	s.refused = 0
}
