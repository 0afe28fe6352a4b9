package stream

import (
	"fmt"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/kv"
	"millrace/resp"
)

// The parameter script-budget multiplies maxLargeCost for calls with scripts. It is part of the state, because all replicas
// must end a script at the same step.
const (
	scriptBudgetName = "script-budget"
	maxScriptFactor  = 16
)

// scriptFactor returns the value of script-budget.
func (tx *Tx) scriptFactor() (int, error) {
	b, ok, err := tx.kv.Get(kv.SystemKey(tx.firstSlot, kv.SystemScriptBudget))
	if err != nil || !ok {
		return 1, err
	}
	return decodeScriptFactor(b)
}

func parseScriptFactor(word []byte) (byte, *resp.Value) {
	switch n, ok := command.ParseInt(word); {
	case !ok:
		return 0, settingRefusal(scriptBudgetName, "argument couldn't be parsed into an integer")
	case n < 1 || n > maxScriptFactor:
		return 0, settingRefusal(scriptBudgetName, fmt.Sprintf("argument must be between 1 and %d inclusive", maxScriptFactor))
	default:
		return byte(n), nil
	}
}

// setScriptFactor runs _SETTING script-budget.
func (tx *Tx) setScriptFactor(word []byte) (resp.Value, error) {
	factor, refusal := parseScriptFactor(word)
	switch {
	case refusal != nil:
		return *refusal, nil
	case tx.Level < level.Three:
		return *settingRefusal(scriptBudgetName, "it needs feature level 3: see millrace cluster upgrade"), nil
	}
	return resp.OK, tx.batch.Set(kv.SystemKey(tx.firstSlot, kv.SystemScriptBudget), []byte{scriptsVersion, factor})
}
