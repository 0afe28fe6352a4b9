package lua

// A value is a Lua value; the zero value is nil. Go's == on values is Lua's rawequal, also
// for NaN, so a value can be the key of a Go map.
type value struct {
	obj object
	num float64 // of a number, and otherwise 0
}

// An object is the type of a value and, except for a number, its content.
type object interface{ typeName() string }

type (
	number   struct{} // the content is value.num, so that arithmetic allocates nothing
	boolean  bool
	str      string
	jsonNull struct{} // cjson.null, the only userdata
)

// A function is a closure of a script, or a function of a library.
type function struct {
	proto    *proto
	upvalues []*cell

	native native // nil in a closure
}

// A native is a function written in Go. It pushes its results, and must not change a.
type native func(m *machine, a args)

// A cell holds a local variable that closures share. It takes the variable's slot on the
// stack, and no script sees it as a value.
type cell struct{ v value }

func (number) typeName() string    { return "number" }
func (boolean) typeName() string   { return "boolean" }
func (str) typeName() string       { return "string" }
func (jsonNull) typeName() string  { return "userdata" }
func (*function) typeName() string { return "function" }
func (*table) typeName() string    { return "table" }
func (*cell) typeName() string     { return "upvalue" }

var (
	nilValue   value
	trueValue  = value{obj: boolean(true)}
	falseValue = value{obj: boolean(false)}
	nullValue  = value{obj: jsonNull{}}
)

func numberValue(f float64) value { return value{obj: number{}, num: f} }
func intValue(n int) value        { return numberValue(float64(n)) }
func stringValue(s string) value  { return value{obj: str(s)} }
func boolValue(b bool) value      { return value{obj: boolean(b)} }
func tableValue(t *table) value   { return value{obj: t} }

func nativeValue(fn native) value {
	return value{obj: &function{native: fn}}
}

func (v value) isNil() bool { return v.obj == nil }

func (v value) isNumber() bool {
	_, ok := v.obj.(number)
	return ok
}

// truthy reports whether v is neither nil nor false.
func (v value) truthy() bool {
	if b, ok := v.obj.(boolean); ok {
		return bool(b)
	}
	return v.obj != nil
}

func (v value) asString() (string, bool) {
	s, ok := v.obj.(str)
	return string(s), ok
}

// asTable returns nil unless v is a table.
func (v value) asTable() *table {
	t, _ := v.obj.(*table)
	return t
}

// asFunction returns nil unless v is a function.
func (v value) asFunction() *function {
	f, _ := v.obj.(*function)
	return f
}

func (v value) typeName() string {
	if v.obj == nil {
		return "nil"
	}
	return v.obj.typeName()
}
