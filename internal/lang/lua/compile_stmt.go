package lua

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// A stmt executes a statement, and says how control goes on.
type stmt func(m *machine) flow

type flow uint8

const (
	flowNext     flow = iota
	flowBreak         // leave the innermost loop
	flowReturn        // return the list at machine.returned
	flowTailCall      // call machine.tail with that list, and return its results
)

// afterLoop returns how control goes on after a loop whose body has ended it with f.
func (f flow) afterLoop() flow {
	if f == flowBreak {
		return flowNext
	}
	return f
}

// block compiles statements with a scope of their own.
func (c *compiler) block(nodes []ast.Stmt) stmt {
	defer c.closeScope(len(c.locals))
	return c.sequence(nodes)
}

// sequence compiles statements. Each pays for all nodes of its expressions before it runs,
// also for those that "and" or "or" then skip.
func (c *compiler) sequence(nodes []ast.Stmt) stmt {
	type charged struct {
		run   stmt
		steps int
	}
	outer := c.takeSteps()
	stmts := make([]charged, len(nodes))
	for i, node := range nodes {
		stmts[i].run = c.stmt(node)
		stmts[i].steps = c.takeSteps()
	}
	c.nodes = outer
	return func(m *machine) flow {
		for _, s := range stmts {
			m.step(s.steps)
			if f := s.run(m); f != flowNext {
				return f
			}
		}
		return flowNext
	}
}

// condition compiles a test that pays for itself each time.
func (c *compiler) condition(node ast.Expr) func(*machine) bool {
	outer := c.takeSteps()
	test := c.expr(node)
	steps := c.takeSteps()
	c.nodes = outer
	return func(m *machine) bool {
		m.step(steps)
		return test(m).truthy()
	}
}

func (c *compiler) stmt(node ast.Stmt) stmt {
	c.descend(node)
	defer c.ascend()
	switch s := node.(type) {
	case *ast.LocalAssignStmt:
		return c.localStmt(s)
	case *ast.AssignStmt:
		return c.assignment(s)
	case *ast.FuncDefStmt:
		return c.functionStmt(s)
	case *ast.FuncCallStmt:
		call := c.call(s.Expr.(*ast.FuncCallExpr))
		return func(m *machine) flow {
			m.popFirst(call.run(m))
			return flowNext
		}
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		return c.ifStmt(s)
	case *ast.WhileStmt:
		return c.whileLoop(s)
	case *ast.RepeatStmt:
		return c.repeatLoop(s)
	case *ast.NumberForStmt:
		return c.numericLoop(s)
	case *ast.GenericForStmt:
		return c.genericLoop(s)
	case *ast.ReturnStmt:
		return c.returnStmt(s)
	case *ast.BreakStmt:
		if c.loops == 0 {
			failAt(s, "no loop to break")
		}
		return func(*machine) flow { return flowBreak }
	}
	failAt(node, "Lua 5.1 has no goto and no labels")
	return nil
}

func (c *compiler) localStmt(s *ast.LocalAssignStmt) stmt {
	// The parser gives a last line only to "local function f", whose body can see f.
	if s.LastLine() != 0 {
		variable := c.declare(s, s.Names...)[0]
		fn, store := c.expr(s.Exprs[0]), storeLocal(variable)
		return func(m *machine) flow {
			m.declare(variable, nilValue)
			store(m, nilValue, nilValue, fn(m))
			return flowNext
		}
	}
	if len(s.Names) == 1 && len(s.Exprs) == 1 {
		val := c.expr(s.Exprs[0])
		variable := c.declare(s, s.Names...)[0]
		return func(m *machine) flow {
			m.declare(variable, val(m))
			return flowNext
		}
	}
	values := c.list(s.Exprs)
	variables := c.declare(s, s.Names...)
	return func(m *machine) flow {
		at := len(m.stack)
		values(m)
		m.declareAll(variables, at)
		return flowNext
	}
}

// declareAll removes the list that starts at slot at, and declares variables with its values.
func (m *machine) declareAll(variables []*local, at int) {
	values := args(m.stack[at:])
	for i, variable := range variables {
		m.declare(variable, values.at(i))
	}
	m.stack = m.stack[:at]
}

// A target is the left side of an assignment. For a variable, object and key are nil.
type target struct {
	object, key expr
	store       func(m *machine, object, key, val value)
}

func (t *target) locate(m *machine) (object, key value) {
	if t.object == nil {
		return nilValue, nilValue
	}
	return t.object(m), t.key(m)
}

func (c *compiler) target(node ast.Expr) target {
	c.nodes++
	line := node.Line()
	if e, ok := node.(*ast.AttrGetExpr); ok {
		name := c.describe(e.Object)
		return target{c.expr(e.Object), c.expr(e.Key), func(m *machine, object, key, val value) {
			m.line = line
			m.setIndex(object, key, val, &name)
		}}
	}
	variable, upvalue := c.resolve(node.(*ast.IdentExpr))
	switch {
	case variable == nil:
		return target{store: func(m *machine, _, _, _ value) {
			m.line = line
			globals.checkWritable(m)
		}}
	case upvalue >= 0:
		return target{store: func(m *machine, _, _, val value) { m.fn.upvalues[upvalue].v = val }}
	}
	return target{store: storeLocal(variable)}
}

func storeLocal(variable *local) func(m *machine, _, _, val value) {
	return func(m *machine, _, _, val value) {
		if slot := &m.stack[m.base+variable.slot]; variable.captured {
			slot.obj.(*cell).v = val
		} else {
			*slot = val
		}
	}
}

func assign(to target, val expr) stmt {
	return func(m *machine) flow {
		object, key := to.locate(m)
		to.store(m, object, key, val(m))
		return flowNext
	}
}

// assignment evaluates both sides from the left, and then stores from the right, as Lua does.
func (c *compiler) assignment(s *ast.AssignStmt) stmt {
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 {
		return assign(c.target(s.Lhs[0]), c.expr(s.Rhs[0]))
	}
	if len(s.Lhs) > maxLocals {
		failAt(s, "more than %d variables in assignment", maxLocals)
	}
	targets := make([]target, len(s.Lhs))
	for i, node := range s.Lhs {
		targets[i] = c.target(node)
	}
	values := c.list(s.Rhs)
	return func(m *machine) flow {
		places := len(m.stack)
		for i := range targets {
			object, key := targets[i].locate(m)
			m.stack = append(m.stack, object, key)
		}
		at := len(m.stack)
		values(m)
		m.resize(at, len(targets))
		for i, t := range slices.Backward(targets) {
			t.store(m, m.stack[places+2*i], m.stack[places+2*i+1], m.stack[at+i])
		}
		m.stack = m.stack[:places]
		return flowNext
	}
}

func (c *compiler) functionStmt(s *ast.FuncDefStmt) stmt {
	name, params := s.Name.Func, s.Func.ParList.Names
	if name == nil {
		name = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
		name.SetLine(s.Line())
		params = append([]string{"self"}, params...)
	}
	return assign(c.target(name), c.function(s.Func, params))
}

// ifStmt compiles a whole chain of elseif, which the parser nests.
func (c *compiler) ifStmt(s *ast.IfStmt) stmt {
	type branch struct {
		test func(*machine) bool
		body stmt
	}
	var branches []branch
	rest := []ast.Stmt{s}
	for len(rest) == 1 {
		next, ok := rest[0].(*ast.IfStmt)
		if !ok {
			break
		}
		branches, rest = append(branches, branch{c.condition(next.Condition), c.block(next.Then)}), next.Else
	}
	otherwise := c.block(rest)
	return func(m *machine) flow {
		for _, b := range branches {
			if b.test(m) {
				return b.body(m)
			}
		}
		return otherwise(m)
	}
}

// loopBody compiles the statements of a loop. The caller closes their scope.
func (c *compiler) loopBody(nodes []ast.Stmt) stmt {
	c.loops++
	defer func() { c.loops-- }()
	return c.sequence(nodes)
}

func (c *compiler) whileLoop(s *ast.WhileStmt) stmt {
	defer c.closeScope(len(c.locals))
	test, body := c.condition(s.Condition), c.loopBody(s.Stmts)
	return func(m *machine) flow {
		for test(m) {
			if f := body(m); f != flowNext {
				return f.afterLoop()
			}
		}
		return flowNext
	}
}

func (c *compiler) repeatLoop(s *ast.RepeatStmt) stmt {
	defer c.closeScope(len(c.locals))
	body, done := c.loopBody(s.Stmts), c.condition(s.Condition) // which sees the body's variables
	return func(m *machine) flow {
		for {
			if f := body(m); f != flowNext || done(m) {
				return f.afterLoop()
			}
		}
	}
}

func (c *compiler) numericLoop(s *ast.NumberForStmt) stmt {
	defer c.closeScope(len(c.locals))
	first, last, increment := c.expr(s.Init), c.expr(s.Limit), constant(intValue(1))
	if s.Step != nil {
		increment = c.expr(s.Step)
	}
	variable := c.declare(s, s.Name)[0]
	body, line := c.loopBody(s.Stmts), s.Line()
	return func(m *machine) flow {
		a, b, d := first(m), last(m), increment(m)
		m.line = line
		start, limit, step := m.loopNumber(a, "initial value"), m.loopNumber(b, "limit"), m.loopNumber(d, "step")
		// Lua subtracts the step first, which shows in the rounding of fractions.
		for i := start - step + step; step > 0 && i <= limit || !(step > 0) && limit <= i; i += step {
			m.step(1)
			m.declare(variable, numberValue(i))
			if f := body(m); f != flowNext {
				return f.afterLoop()
			}
		}
		return flowNext
	}
}

func (m *machine) loopNumber(v value, role string) float64 {
	f, ok := m.toNumber(v)
	if !ok {
		m.throwf("'for' %s must be a number", role)
	}
	return f
}

func (c *compiler) genericLoop(s *ast.GenericForStmt) stmt {
	defer c.closeScope(len(c.locals))
	values := c.list(s.Exprs)
	variables := c.declare(s, s.Names...)
	body, line := c.loopBody(s.Stmts), s.Line()
	site := &operand{}
	return func(m *machine) flow {
		at := len(m.stack)
		values(m)
		m.resize(at, 3)
		iterator, state, control := m.stack[at], m.stack[at+1], m.stack[at+2]
		for {
			m.step(len(variables))
			m.stack, m.line = append(m.stack[:at], state, control), line
			m.call(iterator, at, site)
			control = args(m.stack[at:]).at(0)
			m.declareAll(variables, at)
			if control.isNil() {
				return flowNext
			}
			if f := body(m); f != flowNext {
				return f.afterLoop()
			}
		}
	}
}

func (c *compiler) returnStmt(s *ast.ReturnStmt) stmt {
	if len(s.Exprs) == 1 {
		if e, ok := s.Exprs[0].(*ast.FuncCallExpr); ok && !e.AdjustRet {
			return tailCall(c.call(e))
		}
	}
	values := c.list(s.Exprs)
	return func(m *machine) flow {
		at := len(m.stack)
		values(m)
		m.returned = at
		return flowReturn
	}
}

// tailCall compiles "return f()". A closure replaces its caller, and so does not count
// towards maxDepth.
func tailCall(site *callSite) stmt {
	return func(m *machine) flow {
		callee, at := site.prepare(m)
		if fn := callee.asFunction(); fn != nil && fn.native == nil {
			m.returned, m.tail = at, fn
			return flowTailCall
		}
		m.call(callee, at, &site.name)
		m.returned = at
		return flowReturn
	}
}
