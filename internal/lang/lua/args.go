package lua

import "math"

// args are the arguments of a native. The functions that check them count from 0, and their
// messages from 1.
type args []value

// at returns argument i, or nil if there is none.
func (a args) at(i int) value {
	if i < len(a) {
		return a[i]
	}
	return nilValue
}

// failArg raises the error for a bad argument i, as luaL_argerror does.
func (m *machine) failArg(i int, reason string) {
	name := "?"
	if site := m.callers[len(m.callers)-1].site; site != nil && site.kind != "" {
		name = site.name
		if site.kind == "method" {
			if i == 0 {
				m.failf("calling '%s' on bad self (%s)", name, reason)
			}
			i--
		}
	}
	m.failf("bad argument #%d to '%s' (%s)", i+1, name, reason)
}

func (m *machine) failArgType(a args, i int, want string) {
	got := "no value"
	if i < len(a) {
		got = a[i].typeName()
	}
	m.failArg(i, want+" expected, got "+got)
}

func (m *machine) anyArg(a args, i int) value {
	if i >= len(a) {
		m.failArg(i, "value expected")
	}
	return a[i]
}

func (m *machine) tableArg(a args, i int) *table {
	t := a.at(i).asTable()
	if t == nil {
		m.failArgType(a, i, "table")
	}
	return t
}

func (m *machine) functionArg(a args, i int) value {
	if a.at(i).asFunction() == nil {
		m.failArgType(a, i, "function")
	}
	return a[i]
}

func (m *machine) stringArg(a args, i int) string {
	s, ok := m.toString(a.at(i))
	if !ok {
		m.failArgType(a, i, "string")
	}
	return s
}

func (m *machine) numberArg(a args, i int) float64 {
	f, ok := m.toNumber(a.at(i))
	if !ok {
		m.failArgType(a, i, "number")
	}
	return f
}

// intArg returns a number without its fraction, and at most as large as an int32, so that
// sums and products of arguments cannot overflow.
func (m *machine) intArg(a args, i int) int {
	return int(max(math.MinInt32, min(truncate(m.numberArg(a, i)), math.MaxInt32)))
}

// optionalInt returns intArg, or otherwise if the argument is nil or missing.
func (m *machine) optionalInt(a args, i, otherwise int) int {
	if a.at(i).isNil() {
		return otherwise
	}
	return m.intArg(a, i)
}
