package lua

import (
	"fmt"
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// Limits of one function, which are those of Lua 5.1.
const (
	maxLocals   = 200
	maxUpvalues = 60
)

// A proto is the code of a function.
type proto struct {
	params   []*local
	variadic bool
	slots    int // for its local variables, with the parameters
	captures []capture
	body     stmt
}

// A local is a local variable.
type local struct {
	name   string
	slot   int
	owner  *proto
	hidden *local // the variable of the same name in an outer scope, or nil
	// captured says that a closure uses the variable, so that its slot holds a cell. It is
	// final only when the variable's scope is compiled, so code reads it when it runs.
	captured bool
}

// A capture says where a new closure finds one of its upvalues in the enclosing function.
type capture struct {
	variable *local
	upvalue  int // the index among that function's upvalues, or -1 for its own variable
}

// A compiler turns the syntax tree of one function into closures. It reports an error by
// a panic with a *syntaxError.
type compiler struct {
	parent *compiler
	proto  *proto
	scope  map[string]*local // what each name means now; shared with parent
	locals []*local          // of this function that are in scope, innermost last
	loops  int               // around the current statement
	depth  int               // of the current node in the whole tree
	nodes  int               // compiled and not yet charged to a statement
}

func failAt(node ast.PositionHolder, format string, a ...any) {
	panic(&syntaxError{node.Line(), fmt.Sprintf(format, a...)})
}

// compileChunk compiles the main function of a script.
func compileChunk(src []byte) (p *proto, err error) {
	stmts, err := parseChunk(src)
	if err != nil {
		return nil, err
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *syntaxError:
			err = r
		default:
			err = &syntaxError{1, "internal error of the compiler"}
		}
	}()
	c := &compiler{proto: &proto{variadic: true}, scope: map[string]*local{}}
	c.proto.body = c.block(stmts)
	return c.proto, nil
}

// descend counts a node and enters it. The caller defers ascend.
func (c *compiler) descend(node ast.PositionHolder) {
	c.nodes++
	if c.depth++; c.depth > maxDepth {
		failAt(node, tooDeep)
	}
}

func (c *compiler) ascend() { c.depth-- }

// takeSteps returns the number of nodes that were compiled since it was last called.
func (c *compiler) takeSteps() int {
	n := c.nodes
	c.nodes = 0
	return n
}

// declare brings new variables into scope.
func (c *compiler) declare(node ast.PositionHolder, names ...string) []*local {
	first := len(c.locals)
	if first+len(names) > maxLocals {
		failAt(node, "function has more than %d local variables", maxLocals)
	}
	for _, name := range names {
		l := &local{name: name, slot: len(c.locals), owner: c.proto, hidden: c.scope[name]}
		c.locals, c.scope[name] = append(c.locals, l), l
	}
	c.nodes += len(names)
	c.proto.slots = max(c.proto.slots, len(c.locals))
	return slices.Clone(c.locals[first:])
}

// closeScope ends the scope of all variables of this function but the first n.
func (c *compiler) closeScope(n int) {
	for _, l := range slices.Backward(c.locals[n:]) {
		c.scope[l.name] = l.hidden
	}
	c.locals = c.locals[:n]
}

// resolve finds the variable that id names, and its index among the upvalues, which is -1 for
// a variable of this function. The variable is nil for a global.
func (c *compiler) resolve(id *ast.IdentExpr) (variable *local, upvalue int) {
	variable = c.scope[id.Value]
	if variable == nil || variable.owner == c.proto {
		return variable, -1
	}
	for i, captured := range c.proto.captures {
		if captured.variable == variable {
			return variable, i
		}
	}
	if len(c.proto.captures) == maxUpvalues {
		failAt(id, "function has more than %d upvalues", maxUpvalues)
	}
	_, outer := c.parent.resolve(id)
	variable.captured = true
	c.proto.captures = append(c.proto.captures, capture{variable, outer})
	return variable, len(c.proto.captures) - 1
}

// function compiles a function literal with the given parameters.
func (c *compiler) function(e *ast.FunctionExpr, params []string) expr {
	p := &proto{variadic: e.ParList.HasVargs}
	inner := &compiler{parent: c, proto: p, scope: c.scope, depth: c.depth}
	defer inner.closeScope(0)
	p.params = inner.declare(e, params...)
	inner.takeSteps() // machine.enter pays for the parameters
	p.body = inner.block(e.Stmts)
	return func(m *machine) value {
		m.alloc(functionBytes + len(p.captures)*pointerBytes)
		fn := &function{proto: p, upvalues: make([]*cell, len(p.captures))}
		for i, from := range p.captures {
			if from.upvalue >= 0 {
				fn.upvalues[i] = m.fn.upvalues[from.upvalue]
			} else {
				fn.upvalues[i] = m.stack[m.base+from.variable.slot].obj.(*cell)
			}
		}
		return value{obj: fn}
	}
}
