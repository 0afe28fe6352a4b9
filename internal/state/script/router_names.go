package script

import "millrace/resp"

// ScriptContext is the router's name for Context.
type ScriptContext = Context

// ScriptKeys is the router's name for KeyCount.
func ScriptKeys(argv [][]byte) (int, *resp.Value) { return KeyCount(argv) }

// RunsScript is the router's name for IsEval.
func RunsScript(argv [][]byte) bool { return IsEval(argv) }
