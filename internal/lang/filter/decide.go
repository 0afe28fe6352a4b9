package filter

import (
	"iter"
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// An entry may lack one field and have a bad value in another. CEL then reports whichever error comes first. But a missing
// field means no match, and a bad value means that nobody knows. So Decide asks whether the entry could have matched, if the
// failed parts had had a result. For an entry without kind, whose amount is 2.50:
//
//	f.kind == "paid" && int(f.amount) > 1    no amount would make it match    ErrNoField
//	f.kind == "paid" || int(f.amount) > 1    another amount would             ErrNoVerdict

// Decide is Match, but its error does not depend on the order of the operands. It is ErrNoField only if no value in the place
// of a bad one would make the entry match.
func (f *Filter) Decide(idMS int64, fields iter.Seq2[[]byte, []byte]) (ok bool, cost int, err error) {
	ok, cost, err = f.Match(idMS, fields)
	if err == nil || !f.fallible || cost >= maxCost {
		return ok, cost, err
	}
	values, _ := f.read(fields)
	if len(values) == len(f.uses) {
		return false, cost, err // no field is missing
	}
	if f.root.outcomes(idMS, values).yes {
		return false, 2 * cost, ErrNoVerdict
	}
	return false, 2 * cost, ErrNoField
}

// fallibleFunctions are those that can fail although all fields are there.
var fallibleFunctions = []string{
	"int", "double", operators.Index,
	operators.Add, operators.Subtract, operators.Multiply, operators.Divide, operators.Modulo, operators.Negate,
}

// isLogical reports whether e is a call of &&, ||, ! or ?:.
func isLogical(e ast.Expr) bool {
	logical := []string{operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot, operators.Conditional}
	return slices.Contains(logical, e.AsCall().FunctionName())
}

// term is a part of an expression: a logical operator with its operands, or one such operand.
type term struct {
	operator string      // empty unless it is logical
	program  cel.Program // nil if it is logical
	fields   []string    // whose values the program always needs
	operands []*term     // of the operator, or else the logical terms whose values the program always needs
}

// planTerm returns the term of e, which is a part of the checked tree.
func (l *language) planTerm(tree *ast.AST, e ast.Expr) (_ *term, err error) {
	t := &term{}
	var operands []ast.Expr
	if isLogical(e) {
		t.operator = e.AsCall().FunctionName()
		operands = e.AsCall().Args()
	} else {
		operands = t.collect(e)
		t.program, err = l.env.PlanProgram(ast.NewCheckedAST(ast.NewAST(e, tree.SourceInfo()), tree.TypeMap(), tree.ReferenceMap()))
		if err != nil {
			return nil, err
		}
	}
	for _, operand := range operands {
		inner, err := l.planTerm(tree, operand)
		if err != nil {
			return nil, err
		}
		t.operands = append(t.operands, inner)
	}
	return t, nil
}

// collect adds the fields whose values e needs to t. It does not enter the logical parts of e, and returns them.
func (t *term) collect(e ast.Expr) (logical []ast.Expr) {
	if isLogical(e) {
		return []ast.Expr{e}
	}
	call := e.AsCall()
	if name, ok := fieldOf(e); ok {
		testsPresence := e.AsSelect().IsTestOnly() || call.FunctionName() == operators.In
		if !testsPresence {
			t.fields = append(t.fields, name)
		}
		return nil
	}
	if call.IsMemberFunction() {
		logical = t.collect(call.Target())
	}
	for _, arg := range call.Args() {
		logical = append(logical, t.collect(arg)...)
	}
	return logical
}

// outcomes says whether a term could be true, and whether it could be false. A number, a string and a failure could be both.
// A term that needs a missing field is neither.
type outcomes struct{ yes, no bool }

// outcomes returns those of t for an entry with these values.
func (t *term) outcomes(idMS int64, values map[string]string) outcomes {
	of := make([]outcomes, len(t.operands))
	for i, operand := range t.operands {
		of[i] = operand.outcomes(idMS, values)
	}
	switch t.operator {
	case operators.LogicalNot:
		return outcomes{yes: of[0].no, no: of[0].yes}
	case operators.LogicalAnd:
		return outcomes{yes: of[0].yes && of[1].yes, no: of[0].no || of[1].no}
	case operators.LogicalOr:
		return outcomes{yes: of[0].yes || of[1].yes, no: of[0].no && of[1].no}
	case operators.Conditional:
		var first, second outcomes
		if of[0].yes {
			first = of[1]
		}
		if of[0].no {
			second = of[2]
		}
		return outcomes{yes: first.yes || second.yes, no: first.no || second.no}
	}
	lacksField := slices.ContainsFunc(t.fields, func(name string) bool {
		_, has := values[name]
		return !has
	})
	if lacksField || slices.Contains(of, outcomes{}) {
		return outcomes{}
	}
	out, _, err := t.program.Eval(variables(idMS, values))
	if err != nil {
		return outcomes{yes: true, no: true}
	}
	return outcomes{yes: out != types.False, no: out != types.True}
}
