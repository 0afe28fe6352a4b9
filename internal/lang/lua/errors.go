package lua

import (
	"fmt"
	"strconv"
)

// chunkName is the name of every script in error messages.
const chunkName = "user_script"

// throwSteps is the cost of a panic, besides the unwinding of each call.
const throwSteps = 64

// A thrown is a Lua error on its way up the Go stack, as the value of a panic.
type thrown struct {
	v    value
	line int // the last line of the script that ran
}

// An operand describes an expression for error messages. It is empty if the expression has
// no name.
type operand struct {
	kind string // "local", "upvalue", "global", "field" or "method"
	name string
}

// throw raises v as a Lua error.
func (m *machine) throw(v value) {
	line := m.line
	for i := len(m.callers) - 1; line == 0 && i >= 0; i-- {
		line = m.callers[i].line
	}
	panic(&thrown{v, line})
}

// throwf raises the error of an operation, at the current line.
func (m *machine) throwf(format string, a ...any) { m.throwAt(0, fmt.Sprintf(format, a...)) }

// failf raises the error of a library function, at the line that called it.
func (m *machine) failf(format string, a ...any) { m.throwAt(1, fmt.Sprintf(format, a...)) }

// throwAt raises text with the position of a call: level 0 is the running function, and 1
// its caller. A native has no position.
func (m *machine) throwAt(level int, text string) {
	m.alloc(len(text))
	line := 0
	if level == 0 {
		line = m.line
	} else if level <= len(m.callers) {
		line = m.callers[len(m.callers)-level].line
	}
	if line > 0 {
		text = chunkName + ":" + strconv.Itoa(line) + ": " + text
	}
	m.throw(m.newString(text))
}

// throwOperand raises the error for an action that the type of v does not allow. o may be nil.
func (m *machine) throwOperand(action string, v value, o *operand) {
	if o == nil || o.kind == "" {
		m.throwf("attempt to %s a %s value", action, v.typeName())
	}
	m.throwf("attempt to %s %s '%s' (a %s value)", action, o.kind, o.name, v.typeName())
}

// abort ends the run with err.
func (m *machine) abort(err error) {
	m.aborted = err
	panic(err)
}

// protectedCall is call, but returns a Lua error instead of raising it. The list at slot at
// is then removed.
func (m *machine) protectedCall(callee value, at int) (caught *thrown) {
	saved, depth, returned := m.activation, len(m.callers), false
	defer func() {
		if returned || m.aborted != nil || m.inHost {
			return
		}
		switch r := recover().(type) {
		case *thrown:
			caught = r
		default:
			m.aborted = errInternal
			panic(r)
		}
		m.owed += int64(throwSteps+2*callSteps*(len(m.callers)-depth)) * ticksPerStep
		m.activation, m.callers, m.stack = saved, m.callers[:depth], m.stack[:at]
	}()
	m.call(callee, at, nil)
	returned = true
	return nil
}
