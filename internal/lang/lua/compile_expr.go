package lua

import (
	"strings"

	"github.com/yuin/gopher-lua/ast"
)

// An expr evaluates an expression to one value. Its statement has paid for its nodes.
type expr func(m *machine) value

// A list evaluates expressions and pushes their values.
type list func(m *machine)

func constant(v value) expr { return func(*machine) value { return v } }

func (c *compiler) expr(node ast.Expr) expr {
	c.descend(node)
	defer c.ascend()
	switch e := node.(type) {
	case *ast.NilExpr:
		return constant(nilValue)
	case *ast.TrueExpr:
		return constant(trueValue)
	case *ast.FalseExpr:
		return constant(falseValue)
	case *ast.StringExpr:
		return constant(stringValue(e.Value))
	case *ast.NumberExpr:
		f, ok := parseNumber(e.Value)
		if !ok {
			failAt(e, "malformed number near '%s'", strings.TrimSuffix(e.Value, "\xff")) // the lexer's end of input
		}
		return constant(numberValue(f))
	case *ast.Comma3Expr:
		c.checkVariadic(e)
		return func(m *machine) value { return args(m.varargs).at(0) }
	case *ast.IdentExpr:
		return c.variable(e)
	case *ast.AttrGetExpr:
		return c.index(e)
	case *ast.TableExpr:
		return c.constructor(e)
	case *ast.FunctionExpr:
		return c.function(e, e.ParList.Names)
	case *ast.FuncCallExpr:
		call := c.call(e)
		return func(m *machine) value { return m.popFirst(call.run(m)) }
	case *ast.LogicalOpExpr:
		return c.logical(e)
	case *ast.RelationalOpExpr:
		return c.comparison(e)
	case *ast.ArithmeticOpExpr:
		return c.arithmetic(e)
	case *ast.StringConcatOpExpr:
		return c.concat(e)
	case *ast.UnaryMinusOpExpr:
		return c.unary(e.Expr, (*machine).negate)
	case *ast.UnaryLenOpExpr:
		return c.unary(e.Expr, (*machine).length)
	case *ast.UnaryNotOpExpr:
		operand := c.expr(e.Expr)
		return func(m *machine) value { return boolValue(!operand(m).truthy()) }
	}
	failAt(node, "unexpected expression")
	return nil
}

func (c *compiler) checkVariadic(e *ast.Comma3Expr) {
	if !c.proto.variadic {
		failAt(e, "cannot use '...' outside a vararg function near '...'")
	}
}

// list compiles expressions of which the last may have any number of values.
func (c *compiler) list(nodes []ast.Expr) list {
	var rest list
	if n := len(nodes); n > 0 && isMultiple(nodes[n-1]) {
		nodes, rest = nodes[:n-1], c.multiple(nodes[n-1])
	}
	exprs := make([]expr, len(nodes))
	for i, node := range nodes {
		exprs[i] = c.expr(node)
	}
	return func(m *machine) {
		for _, e := range exprs {
			m.push(e(m))
		}
		if rest != nil {
			rest(m)
		}
	}
}

// isMultiple reports whether node is a call or ..., without parentheses around it.
func isMultiple(node ast.Expr) bool {
	switch e := node.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// multiple compiles a node for which isMultiple holds.
func (c *compiler) multiple(node ast.Expr) list {
	c.descend(node)
	defer c.ascend()
	if e, ok := node.(*ast.Comma3Expr); ok {
		c.checkVariadic(e)
		return func(m *machine) { m.pushAll(m.varargs) }
	}
	call := c.call(node.(*ast.FuncCallExpr))
	return func(m *machine) { call.run(m) }
}

// describe names an expression as Lua's error messages do.
func (c *compiler) describe(node ast.Expr) operand {
	switch e := node.(type) {
	case *ast.IdentExpr:
		switch variable, upvalue := c.resolve(e); {
		case variable == nil:
			return operand{"global", e.Value}
		case upvalue >= 0:
			return operand{"upvalue", e.Value}
		}
		return operand{"local", e.Value}
	case *ast.AttrGetExpr:
		if key, ok := e.Key.(*ast.StringExpr); ok {
			return operand{"field", key.Value}
		}
		return operand{"field", "?"}
	}
	return operand{}
}

func (c *compiler) variable(e *ast.IdentExpr) expr {
	variable, upvalue := c.resolve(e)
	switch {
	case variable == nil:
		return global(e.Value, e.Line())
	case upvalue >= 0:
		return func(m *machine) value { return m.fn.upvalues[upvalue].v }
	}
	slot := variable.slot
	return func(m *machine) value {
		v := m.stack[m.base+slot]
		if shared, ok := v.obj.(*cell); ok {
			return shared.v
		}
		return v
	}
}

// global compiles the read of a global. No script can change one, so most are constants.
func global(name string, line int) expr {
	switch name {
	case "KEYS":
		return func(m *machine) value { return m.keys }
	case "ARGV":
		return func(m *machine) value { return m.argv }
	case "_G":
		return (*machine).globalTable
	case jsonName:
		return byLevel(tableValue(level3JSON), globals.field(name))
	}
	if v := globals.field(name); !v.isNil() {
		return constant(v)
	}
	return func(m *machine) value {
		m.line = line
		m.throwf(missingGlobal, name)
		return nilValue
	}
}

// byLevel compiles a constant that differs at feature level 3. A compiled script outlives a change of the level.
func byLevel(level3, later value) expr {
	return func(m *machine) value {
		if m.level3 {
			return level3
		}
		return later
	}
}

func (c *compiler) index(e *ast.AttrGetExpr) expr {
	name, line := c.describe(e.Object), e.Line()
	if key, ok := e.Key.(*ast.StringExpr); ok && name.kind == "global" {
		library := globals.field(name.name).asTable()
		if name.name == jsonName {
			return byLevel(level3JSON.field(key.Value), library.field(key.Value))
		}
		if library != nil {
			return constant(library.field(key.Value)) // such as redis.call
		}
	}
	object, key := c.expr(e.Object), c.expr(e.Key)
	return func(m *machine) value {
		o, k := object(m), key(m)
		m.line = line
		return m.index(o, k, &name)
	}
}

// A callSite is a compiled call.
type callSite struct {
	callee    expr  // or the receiver of a method
	method    value // nil unless the call has the form receiver:method()
	arguments list
	line      int

	name, receiverName operand
}

func (c *compiler) call(e *ast.FuncCallExpr) *callSite {
	site := &callSite{line: e.Line()}
	if e.Func != nil {
		site.callee, site.name = c.expr(e.Func), c.describe(e.Func)
	} else {
		site.callee, site.receiverName = c.expr(e.Receiver), c.describe(e.Receiver)
		site.method, site.name = stringValue(e.Method), operand{"method", e.Method}
	}
	site.arguments = c.list(e.Args)
	return site
}

// prepare pushes the arguments, and returns the function and the slot of the first of them.
func (s *callSite) prepare(m *machine) (callee value, at int) {
	callee, at = s.callee(m), len(m.stack)
	if !s.method.isNil() {
		m.push(callee)
		m.line = s.line
		callee = m.index(callee, s.method, &s.receiverName)
	}
	s.arguments(m)
	m.line = s.line
	return callee, at
}

// run makes the call, and returns the slot of its first result.
func (s *callSite) run(m *machine) int {
	callee, at := s.prepare(m)
	m.call(callee, at, &s.name)
	return at
}

func (c *compiler) constructor(e *ast.TableExpr) expr {
	type field struct{ key, val expr } // without a key, an element of the list
	var rest list
	nodes := e.Fields
	if n := len(nodes); n > 0 && nodes[n-1].Key == nil && isMultiple(nodes[n-1].Value) {
		nodes, rest = nodes[:n-1], c.multiple(nodes[n-1].Value)
	}
	fields, keys, line := make([]field, len(nodes)), 0, e.Line()
	for i, node := range nodes {
		if node.Key != nil {
			fields[i].key = c.expr(node.Key)
			keys++
		}
		fields[i].val = c.expr(node.Value)
	}
	return func(m *machine) value {
		t, at := m.newTable(0, keys), len(m.stack)
		for _, f := range fields {
			if f.key == nil {
				m.push(f.val(m))
				continue
			}
			k, v := f.key(m), f.val(m)
			m.line = line
			t.set(m, k, v)
		}
		if rest != nil {
			rest(m)
		}
		t.setList(m, m.stack[at:])
		m.stack = m.stack[:at]
		return tableValue(t)
	}
}

func (c *compiler) logical(e *ast.LogicalOpExpr) expr {
	left, right, isOr := c.expr(e.Lhs), c.expr(e.Rhs), e.Operator == "or"
	return func(m *machine) value {
		if v := left(m); v.truthy() == isOr {
			return v
		}
		return right(m)
	}
}

func (c *compiler) comparison(e *ast.RelationalOpExpr) expr {
	left, right, line := c.expr(e.Lhs), c.expr(e.Rhs), e.Line()
	if e.Operator == "==" || e.Operator == "~=" {
		want := e.Operator == "=="
		return func(m *machine) value {
			a, b := left(m), right(m)
			m.line = line
			return boolValue(m.equal(a, b) == want)
		}
	}
	swap, orEqual := e.Operator[0] == '>', len(e.Operator) == 2
	return func(m *machine) value {
		a, b := left(m), right(m)
		if swap {
			a, b = b, a
		}
		m.line = line
		return boolValue(m.less(a, b, orEqual))
	}
}

func (c *compiler) arithmetic(e *ast.ArithmeticOpExpr) expr {
	left, right, line := c.expr(e.Lhs), c.expr(e.Rhs), e.Line()
	op, names := arithmetics[e.Operator], &[2]operand{c.describe(e.Lhs), c.describe(e.Rhs)}
	c.nodes += op.steps
	return func(m *machine) value {
		a, b := left(m), right(m)
		if a.isNumber() && b.isNumber() {
			return numberValue(op.apply(a.num, b.num))
		}
		m.line = line
		return m.arithmetic(op, a, b, names)
	}
}

// concat compiles a whole chain a .. b .. c, which the parser nests to the right.
func (c *compiler) concat(e *ast.StringConcatOpExpr) expr {
	var parts []expr
	var names []operand
	add := func(node ast.Expr) {
		parts, names = append(parts, c.expr(node)), append(names, c.describe(node))
	}
	line := e.Line()
	for {
		add(e.Lhs)
		next, ok := e.Rhs.(*ast.StringConcatOpExpr)
		if !ok {
			break
		}
		e = next
	}
	add(e.Rhs)
	return func(m *machine) value {
		at := len(m.stack)
		for _, part := range parts {
			m.push(part(m))
		}
		m.line = line
		return m.concat(at, names)
	}
}

func (c *compiler) unary(node ast.Expr, op func(*machine, value, *operand) value) expr {
	argument, name, line := c.expr(node), c.describe(node), node.Line()
	return func(m *machine) value {
		v := argument(m)
		m.line = line
		return op(m, v, &name)
	}
}
