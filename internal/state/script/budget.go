package script

import (
	"fmt"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/kv"
	"millrace/resp"
)

// The parameter script-budget multiplies keyspace.MaxLargeCost for calls with scripts. It is part of the state, because all replicas
// must end a script at the same step.
const (
	BudgetSetting   = "script-budget"
	maxScriptFactor = 16
)

// BudgetFactor returns the value of script-budget.
func BudgetFactor(tx *keyspace.Tx) (int, error) {
	b, ok, err := tx.KV.Get(kv.SystemKey(tx.FirstSlot, kv.SystemScriptBudget))
	if err != nil || !ok {
		return 1, err
	}
	return decodeScriptFactor(b)
}

func ParseBudgetFactor(word []byte) (byte, *resp.Value) {
	switch n, ok := command.ParseInt(word); {
	case !ok:
		return 0, keyspace.SettingRefusal(BudgetSetting, "argument couldn't be parsed into an integer")
	case n < 1 || n > maxScriptFactor:
		return 0, keyspace.SettingRefusal(BudgetSetting, fmt.Sprintf("argument must be between 1 and %d inclusive", maxScriptFactor))
	default:
		return byte(n), nil
	}
}

// SetBudgetFactor runs _SETTING script-budget.
func SetBudgetFactor(tx *keyspace.Tx, word []byte) (resp.Value, error) {
	factor, refusal := ParseBudgetFactor(word)
	switch {
	case refusal != nil:
		return *refusal, nil
	case tx.Level < level.Three:
		return *keyspace.SettingRefusal(BudgetSetting, "it needs feature level 3: see millrace cluster upgrade"), nil
	}
	return resp.OK, tx.Batch.Set(kv.SystemKey(tx.FirstSlot, kv.SystemScriptBudget), []byte{scriptsVersion, factor})
}
