package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"millrace/internal/format/stall"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/state/script"
)

// This file has the machine's part in bounding the time of calls that exceed their budgets; see package stall.

// The refusals of calls without scripts that fail their trials.
var (
	errTrialExec    = resp.Err("EXECABORT Transaction discarded because it needs more than " + keyspace.TextTrial)
	errTrialCommand = resp.Err("ERR the command needs more than " + keyspace.TextTrial)
)

// maxShownKey is how many bytes of a key stand in a stall.Subject.
const maxShownKey = 128

// SetTrial says whether the call that is applied next has only the budget keyspace.TrialWork.
func (s *State) SetTrial(yes bool) { s.trial = yes }

// Overspent reports whether the last call of Apply was refused because it has exceeded the budgets of an EXEC or a script.
func (s *State) Overspent() bool { return s.tx.overspent }

// workBudget returns the units with which an EXEC or a script begins.
func (s *State) workBudget() int {
	units := cmp.Or(s.maxWork, keyspace.MaxWork)
	if s.trial {
		return min(units, keyspace.TrialWork)
	}
	return units
}

// Identify returns what a call has in common with its repetitions. It may run beside the owner of s.
func (*State) Identify(cmds [][][]byte) stall.Call {
	first := invoke(cmds[0])
	switch {
	case first.Cmd == &setting && first.Malformed == nil && string(first.Args[1]) == script.BudgetSetting:
		return stall.Call{Kind: stall.SetsBudget}
	case len(cmds) == 1 && !script.IsEval(cmds[0]) && !meteredAlone(first.Cmd):
		return stall.Call{Kind: stall.Short}
	}
	var c stall.Call
	var names []string // of its commands and scripts, each once
	for _, argv := range cmds {
		in := invoke(argv)
		if in.Cmd == nil || in.Malformed != nil {
			continue
		}
		c.Subject.Database = max(c.Subject.Database, int(in.DB))
		name := in.Cmd.Name
		if script.IsEval(argv) {
			sha, limit := script.Identity(in.Args)
			name = sha + " " + limit
			c.Subject.Script = cmp.Or(c.Subject.Script, sha)
		}
		if len(names) < maxNames && !slices.Contains(names, name) {
			names = append(names, name)
		}
		for _, i := range in.Cmd.KeyIndexes(in.Args) {
			c.Keys = xxh3.HashSeed(in.Args[i], c.Keys)
			if name := in.DB.Name(in.Args[i]); c.Subject.Key == "" {
				c.Subject.Key = string(bytes.ToValidUTF8(name[:min(len(name), maxShownKey)], []byte("?")))
			}
		}
	}
	// The size of a transaction is a part of its program, so that a client that sends it in parts gets the whole budget for each.
	kind := binary.AppendUvarint([]byte{byte(c.Subject.Database)}, uint64(bits.Len(uint(len(cmds)))))
	c.Kind, c.Program, c.Keys = stall.Long, xxh3.Hash(append(kind, strings.Join(names, " ")...)), xxh3.HashSeed(kind, c.Keys)
	switch {
	case len(cmds) > 1:
		c.Subject.Command = "exec"
	case c.Subject.Script != "":
		c.Subject.Command = "eval"
	case first.Cmd != nil:
		c.Subject.Command = first.Cmd.Name
	}
	return c
}

// maxNames bounds the different commands and scripts of a transaction that tell its program.
const maxNames = 16
