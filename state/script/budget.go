package script

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// BudgetSetting is the parameter that sets the budgets of the scripts of a call. It is part of the state, because
// all replicas must end a script at the same step.
const BudgetSetting = "script-budget"

// Each step of script-budget buys the work of somewhat more than half a second, and 32 MiB. At feature level 3 the default is 1,
// and a step has fewer units, which take longer.
const (
	DefaultBudgetFactor = 8
	maxBudgetFactor     = 16

	factorUnits = keyspace.MaxWork / DefaultBudgetFactor
	factorBytes = keyspace.MaxMemory / DefaultBudgetFactor
)

// BudgetFactor returns the value of script-budget.
func BudgetFactor(tx *keyspace.Tx) (int, error) {
	b, ok, err := tx.KV.Get(kv.SystemKey(tx.FirstSlot, kv.SystemScriptBudget))
	switch {
	case err == nil && ok:
		return decodeBudgetFactor(b)
	case tx.Level < level.LargerScriptBudget:
		return 1, err
	}
	return DefaultBudgetFactor, err
}

// ParseBudgetFactor reads a value of script-budget, or returns its refusal.
func ParseBudgetFactor(arg []byte) (byte, *resp.Value) {
	switch n, ok := command.ParseInt(arg); {
	case !ok:
		return 0, keyspace.SettingRefusal(BudgetSetting, "argument couldn't be parsed into an integer")
	case n < 1 || n > maxBudgetFactor:
		return 0, keyspace.SettingRefusal(BudgetSetting, fmt.Sprintf("argument must be between 1 and %d inclusive", maxBudgetFactor))
	default:
		return byte(n), nil
	}
}

// SetBudgetFactor runs _SETTING script-budget.
func SetBudgetFactor(tx *keyspace.Tx, arg []byte) (resp.Value, error) {
	factor, refusal := ParseBudgetFactor(arg)
	switch {
	case refusal != nil:
		return *refusal, nil
	case tx.Level < level.Scripts:
		return *keyspace.SettingRefusal(BudgetSetting, "it needs feature level 3: see millrace cluster upgrade"), nil
	}
	return resp.OK, tx.Batch.Set(kv.SystemKey(tx.FirstSlot, kv.SystemScriptBudget), []byte{formatVersion, factor})
}

// allowance is what the scripts of a call may still take together. It may be less than the call has left.
type allowance struct {
	units, bytes int
	factor       int  // the value of script-budget
	exceeded     bool // whether the call has ended within a script
	limitMS      int  // the user's limit, if that has set units; otherwise zero
}

// raiseBudget gives the call the budget of scripts, unless it has it.
func raiseBudget(tx *keyspace.Tx) error {
	s := stateOf(tx)
	if s.hasScript {
		return nil
	}
	factor, err := BudgetFactor(tx)
	s.hasScript, s.lastScript = true, digest{}
	s.left = allowance{units: factor * factorUnits, bytes: factor * factorBytes, factor: factor}
	if !tx.Metered() {
		tx.Budget = max(tx.Budget, factor*keyspace.MaxLargeCost)
		return err
	}
	if !tx.Trial {
		tx.Budget = max(tx.Budget, s.left.units)
	}
	tx.Memory.Raise(s.left.bytes)
	if tx.Level >= level.LargeScriptReplies {
		tx.Memory.RaiseForScript()
	}
	return err
}

// limit lowers the allowance to a user's limit; see Context.LimitMS.
func (a *allowance) limit(ms int) {
	if units := ms * keyspace.MaxWork / (keyspace.MaxWorkSeconds * 1000); ms > 0 && units < a.units {
		a.units, a.limitMS = units, ms
	}
}

// run runs a script within the allowance. A script that has exceeded it leaves the call overspent.
func (a *allowance) run(tx *keyspace.Tx, script func()) {
	units, spent, bytes, held := tx.Budget, tx.Spent, tx.Memory.Budget, tx.Memory.Held
	tx.Budget, tx.Memory.Budget = min(units, spent+a.units), min(bytes, held+max(a.bytes, 1))
	script()
	if a.exceeded = tx.Spent > tx.Budget; !a.exceeded {
		tx.Budget, tx.Memory.Budget = units, bytes
		a.units, a.bytes = a.units-(tx.Spent-spent), a.bytes-(tx.Memory.Held-held)
	}
}

// refusal returns the reply to a call with scripts that has spent a budget. It names the limit and its setting.
func (a *allowance) refusal(tx *keyspace.Tx) resp.Value {
	const undone = "OVERBUDGET The script needs more than %s, and was undone. Let it do less at a time, or raise %s."
	setting := fmt.Sprintf("the parameter %s (it is %d, of at most %d)", BudgetSetting, a.factor, maxBudgetFactor)
	if a.factor >= DefaultBudgetFactor {
		setting += ", together with --memory"
	}
	switch {
	case tx.Trial:
		return resp.Err("OVERBUDGET The script needs more than " + keyspace.TextTrial)
	case tx.Memory.Exceeded:
		m, bytes := &tx.Memory, a.factor*factorBytes
		if whole := max(bytes, keyspace.MaxMemory) >> m.Halvings; whole < bytes {
			bytes, setting = whole, "--memory of the nodes"
		}
		memory := fmt.Sprintf("%d MiB of memory", bytes>>20)
		if m.OfReplies {
			memory = fmt.Sprintf("%d MiB of replies", m.ReplyBudget>>20)
		}
		return resp.Err(fmt.Sprintf(undone, memory, setting))
	case a.limitMS > 0 && a.exceeded:
		return resp.Err(fmt.Sprintf(undone, fmt.Sprintf("the work of about %d ms", a.limitMS), "the user's limit:script"))
	}
	seconds := float64(a.factor*keyspace.MaxWorkSeconds) / DefaultBudgetFactor
	return resp.Err(fmt.Sprintf(undone, fmt.Sprintf("the work of about %.1f s", seconds), setting))
}
