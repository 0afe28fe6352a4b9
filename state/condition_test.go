package state_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/ownerror"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state/statetest"
)

const wrongLast = "WRONGLAST The last ID is 1-1. The command was not done."

// conditionRig has a stream s with the entry 1-1, which is pending, a stream with the fence 8, and a string.
func conditionRig(t *testing.T) *statetest.Rig {
	r := statetest.NewRig(t)
	for _, line := range []string{"XADD s 1-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "XFENCE fenced 8", "SET str v", "XADD out 1-1 f v"} {
		r.Do(line)
	}
	r.Touched()
	return r
}

func TestFailedConditionUndoesItsTransaction(t *testing.T) {
	others := []string{"XADD out * f v", "XADD new * f v", "XDEL out 1-1", "INCR n", "PUBLISH news m", "XTRIM out MAXLEN 0"}
	for line, want := range map[string]string{
		"XADD s IFLAST 0-0 * f v":                                   wrongLast,
		"XADD fenced FENCE 7 * f v":                                 "FENCED The fence is 8.",
		"XACKADD s g c IDS 1 1-1 ADD fenced FENCE 7 * FIELDS 1 f v": "FENCED The fence is 8.",
		"XADD str IFLAST 0-0 * f v":                                 ownerror.ExecUndone + "WRONGTYPE",
		"XADD s IFLAST 1-1 1-1 f v":                                 ownerror.ExecUndone + "The ID specified",
		"XADD none NOMKSTREAM IFLAST 1-1 * f v":                     ownerror.ExecUndone + "the stream",
	} {
		for _, at := range []int{0, 2, len(others)} {
			r, untouched := conditionRig(t), conditionRig(t)
			var changes atomic.Uint64
			r.State.CountChanges(&changes)
			lines := append(append(others[:at:at], line), others[at:]...)
			for _, v := range r.Apply(statetest.Commands(lines...)...) {
				if !v.IsErr() || !strings.HasPrefix(string(v.Str), want) {
					t.Fatalf("%q: got %s, want %s", lines, resp.Print(v, 2), want)
				}
			}
			if woken, published := r.Touched(), r.State.Published(); woken != untouched.Touched() || len(published) > 0 || changes.Load() > 0 {
				t.Errorf("%q wakes %q, publishes %q and counts %d changes", lines, woken, published, changes.Load())
			}
			if spent := r.State.Spent(); spent > 2000 || at == 0 && spent > 100 {
				t.Errorf("%q has cost %d units, so its record would take few other calls", lines, spent)
			}
			statetest.SameRecords(t, r, untouched)
			r.Apply(statetest.Commands(others...)...) // the caches have nothing of the first try
			untouched.Apply(statetest.Commands(others...)...)
			statetest.SameRecords(t, r, untouched)
		}
	}
}

// The entries of one record share an open block. An undone call must take only its own ones out of it.
func TestFailedConditionSparesItsRecord(t *testing.T) {
	r := statetest.NewRig(t)
	r.Commit(func(b kv.Batch) error {
		r.State.BeginRecord()
		for _, call := range [][]string{
			{"XADD s 1-1 f v"},
			{"XADD s 2-1 f lost", "XADD s IFLAST 1-1 * f lost"},
			{"XADD s IFLAST 0-0 * f lost", "XADD s 2-2 f lost"},
			{"XADD s IFLAST 1-1 3-1 f v", "XADD s 4-1 f v", "XADD s IFLAST 4-1 5-1 f v"},
		} {
			if _, _, err := r.State.Apply(b, r.NowMS, statetest.Commands(call...)); err != nil {
				return err
			}
		}
		return errors.Join(r.State.EndRecord(b), r.State.Flush(b))
	})
	if got := r.Show("XRANGE s - +"); strings.Count(got, "-1") != 4 || strings.Contains(got, "lost") {
		t.Errorf("the stream has %s", got)
	}
	r.Check(t)
}

func TestOtherErrorsSpareTheTransaction(t *testing.T) {
	for _, line := range []string{"INCR str", "XADD str * f v", "XADD s 1-1 iflast 0-0", "XADD fenced * f v", "XADD none NOMKSTREAM * f v"} {
		r := conditionRig(t)
		replies := r.Apply(statetest.Commands("XADD s IFLAST 1-1 2-1 f v", line, "XADD out * f v")...)
		if !replies[1].IsErr() && !replies[1].IsNull() || replies[0].IsErr() || r.Do("XLEN out").Int != 2 {
			t.Errorf("%s: %v", line, replies)
		}
	}
}

func TestConditionGuardsNothingBelowItsLevel(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.ConditionsGuardTransactions - 1)
	r.Do("XADD s 1-1 f v")
	replies := r.Apply(statetest.Commands("XADD s IFLAST 0-0 * f v", "XADD out * f v")...)
	if string(replies[0].Str) != wrongLast || r.Do("XLEN out").Int != 1 {
		t.Errorf("got %v", replies)
	}
}

// While the disks are nearly full, the leader marks each XADD.
func TestMarkedAppendGuardsItsTransaction(t *testing.T) {
	for last, want := range map[string]string{"0-0": wrongLast, "1-1": "NOSPACE "} {
		r := conditionRig(t)
		replies := r.Apply(statetest.Commands("XDEL out 1-1", "XADD s _NOSPACE IFLAST "+last+" * f v")...)
		if !strings.HasPrefix(string(replies[0].Str), want) || r.Do("XLEN out").Int != 1 {
			t.Errorf("IFLAST %s: %v", last, replies)
		}
	}
}

// The copy has no token, so only the append with the condition can tell that the transaction is a repeat.
func TestKnownTokenEndsItsTransaction(t *testing.T) {
	const copied = "XADD out * f v"
	for _, add := range []string{"XADD s IDMP p 1 IFLAST 1-1 * f v", "XADD fenced IDMP p 1 FENCE 8 * f v"} {
		r, untouched := conditionRig(t), conditionRig(t)
		id := string(r.Apply(statetest.Commands(add, copied)...)[0].Str)
		untouched.Apply(statetest.Commands(add, copied)...)
		for _, lines := range [][]string{{add, copied}, {copied, add}} {
			if v := r.Apply(statetest.Commands(lines...)...)[0]; !v.IsErr() || !strings.HasPrefix(string(v.Str), "ALREADYDONE The ID of the entry is "+id+".") {
				t.Errorf("%q: got %s", lines, resp.Print(v, 2))
			}
			statetest.SameRecords(t, r, untouched)
		}
		if v := r.Do(add); string(v.Str) != id {
			t.Errorf("%s alone: got %s", add, resp.Print(v, 2))
		}
	}
}

func TestKnownTokenThatIsNoRepeat(t *testing.T) {
	const add, plain = "XADD s IDMP p 1 FENCE 1 * f v", "XADD out IDMP p 1 * f v"
	r := conditionRig(t)
	if v := r.Apply(statetest.Commands(add, add)...)[0]; !strings.HasPrefix(string(v.Str), ownerror.ExecUndone) || r.Do("XLEN s").Int != 1 {
		t.Errorf("a new token twice: got %s", resp.Print(v, 2))
	}
	r.Do(plain)
	if v := r.Apply(statetest.Commands(plain, add)...)[1]; v.IsErr() || r.Do("XLEN s").Int != 2 {
		t.Errorf("behind a known token without a condition: got %s", resp.Print(v, 2))
	}

	r = statetest.NewRig(t)
	r.State.SetLevel(level.ConditionsGuardTransactions - 1)
	r.Do(add)
	if v := r.Apply(statetest.Commands(add, plain)...)[0]; v.IsErr() || r.Do("XLEN out").Int != 1 {
		t.Errorf("below the level: got %s", resp.Print(v, 2))
	}
}
