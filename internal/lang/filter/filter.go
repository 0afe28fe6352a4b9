// Package filter decides whether the fields of an entry match an expression such as
//
//	f.kind == "paid" && double(f.amount) > 100.0
//
// The language is a part of CEL, the Common Expression Language. It has no loops, no clock and no regular expressions, and it
// builds no strings. So the cost of a verdict is known before it is computed, and every replica comes to the same one.
// testdata/verdicts records verdicts; a version of cel-go that changes one needs a new feature level.
package filter

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/checker"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/env"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/parser"
	lru "github.com/hashicorp/golang-lru/v2"
)

// The bounds of an expression. A unit of cost is about a microsecond.
const (
	maxBytes  = 1024
	maxDepth  = 32
	maxNodes  = 128
	maxSought = 64     // bytes that contains looks for
	maxCost   = 10_000 // of one verdict

	bytesUnit   = 512 // of a value, for each time that the expression names its field
	nodesUnit   = 8
	doubleUnits = 16  // a number such as 4.9e-324 takes long to read
	cached      = 256 // compiled expressions of a process
)

// functions are all that an expression may call.
var functions = []string{
	operators.Conditional, operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot, operators.Index, operators.In,
	operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals,
	operators.Add, operators.Subtract, operators.Multiply, operators.Divide, operators.Modulo, operators.Negate,
	"size", "startsWith", "endsWith", "contains", "int", "double",
}

// language holds the parts of cel-go, and the expressions that were compiled last.
type language struct {
	parser   *parser.Parser // the Pratt parser, whose time is linear; cel.Env has another one
	checker  *checker.Env
	env      *cel.Env
	compiled *lru.Cache[string, *Filter]
}

var load = sync.OnceValues(func() (_ *language, err error) {
	subset, l := &env.LibrarySubset{DisableMacros: true}, &language{}
	for _, name := range functions {
		subset.IncludeFunctions = append(subset.IncludeFunctions, &env.Function{Name: name})
	}
	l.env, err = cel.NewCustomEnv(cel.StdLib(cel.StdLibSubset(subset)), pinnedDouble,
		cel.Variable("f", cel.MapType(cel.StringType, cel.StringType)), cel.Variable("id_ms", cel.IntType))
	if err != nil {
		return nil, err
	}
	if l.checker, err = checker.NewEnv(l.env.Container, l.env.CELTypeProvider(), checker.CrossTypeNumericComparisons(true)); err != nil {
		return nil, err
	}
	errs := []error{l.checker.AddIdents(l.env.Variables()...), nil, nil}
	for _, f := range l.env.Functions() {
		errs = append(errs, l.checker.AddFunctions(f))
	}
	l.parser, errs[1] = parser.NewParser(parser.EnablePrattParser(true), parser.Macros(parser.HasMacro), parser.MaxRecursionDepth(maxDepth))
	l.compiled, errs[2] = lru.New[string, *Filter](cached)
	return l, errors.Join(errs...)
})

// Filter is a compiled expression. It is safe for concurrent use.
type Filter struct {
	program cel.Program
	nodes   int
	extra   int            // units of slow functions
	uses    map[string]int // how often the expression names each field

	fallible bool  // whether it can fail although all fields are there
	root     *term // for Decide; nil unless it is fallible
}

// CompileCost returns the units that Compile may take for an expression.
func CompileCost(text string) int { return 100 + 4*min(len(text), maxBytes) }

// Compile returns the filter of an expression. The text of an error is meant for the user.
func Compile(text string) (*Filter, error) {
	l, err := load()
	if err != nil {
		return nil, err
	}
	if len(text) > maxBytes {
		return nil, fmt.Errorf("FILTER has more than %d bytes", maxBytes)
	}
	if f, ok := l.compiled.Get(text); ok {
		return f, nil
	}
	f, err := l.compile(text)
	if err == nil {
		l.compiled.Add(text, f)
	}
	return f, err
}

func (l *language) compile(text string) (f *Filter, err error) {
	defer func() {
		if recover() != nil { // a panic in a record would halt the shard
			f, err = nil, errors.New("FILTER cannot be compiled")
		}
	}()
	source := common.NewTextSource(pinNumbers(text))
	tree, mistakes := l.parser.Parse(source)
	if err := first(mistakes); err != nil {
		return nil, err
	}
	f = &Filter{uses: map[string]int{}}
	if err := f.survey(tree.Expr()); err != nil {
		return nil, fmt.Errorf("FILTER: %w", err)
	}
	tree, mistakes = checker.Check(tree, source, l.checker)
	if err := first(mistakes); err != nil {
		return nil, err
	}
	for _, sum := range ast.MatchDescendants(ast.NavigateAST(tree), ast.FunctionMatcher(operators.Add)) {
		for _, e := range sum.Children() {
			if k := e.Type().Kind(); k != types.IntKind && k != types.DoubleKind {
				return nil, errors.New("FILTER: + adds numbers only")
			}
		}
	}
	if tree.GetType(tree.Expr().ID()).Kind() != types.BoolKind {
		return nil, errors.New("FILTER: the result must be true or false")
	}
	if f.program, err = l.env.PlanProgram(tree); err != nil {
		return nil, fmt.Errorf("FILTER: %w", err)
	}
	if !f.fallible {
		return f, nil
	}
	if f.root, err = l.planTerm(tree, tree.Expr()); err != nil {
		return nil, fmt.Errorf("FILTER: %w", err)
	}
	return f, nil
}

// first returns the first mistake with its column, or nil.
func first(mistakes *common.Errors) error {
	if all := mistakes.GetErrors(); len(all) > 0 {
		return fmt.Errorf("FILTER at %d: %s", all[0].Location.Column()+1, all[0].Message)
	}
	return nil
}

// survey counts the nodes of e and the fields that it names. It refuses the parts of CEL whose cost it does not know.
func (f *Filter) survey(e ast.Expr) error {
	if f.nodes++; f.nodes > maxNodes {
		return fmt.Errorf("there are more than %d names, values and operators", maxNodes)
	}
	if name, ok := fieldOf(e); ok {
		f.uses[name]++
		return nil
	}
	var parts []ast.Expr
	switch e.Kind() {
	case ast.LiteralKind:
	case ast.IdentKind:
		if name := e.AsIdent(); name != "id_ms" {
			return fmt.Errorf(`'%s' is no value; a field is f.name or f["name"]`, name)
		}
	case ast.ListKind:
		if parts = e.AsList().Elements(); slices.ContainsFunc(parts, func(e ast.Expr) bool { return e.Kind() != ast.LiteralKind }) {
			return errors.New("a list may have only constants")
		}
	case ast.CallKind:
		f.fallible = f.fallible || slices.Contains(fallibleFunctions, e.AsCall().FunctionName())
		if err := f.surveyCall(e.AsCall()); err != nil {
			return err
		}
		if parts = e.AsCall().Args(); e.AsCall().IsMemberFunction() {
			parts = append(slices.Clip(parts), e.AsCall().Target())
		}
	default:
		return errors.New(`there are no maps and objects; a field is f.name or f["name"]`)
	}
	for _, part := range parts {
		if err := f.survey(part); err != nil {
			return err
		}
	}
	return nil
}

// surveyCall is survey for the functions whose time does not follow from the size of their values.
func (f *Filter) surveyCall(call ast.CallExpr) error {
	switch call.FunctionName() {
	case "double":
		f.extra += doubleUnits
	case "contains": // it may compare the whole text at each byte of the value
		for _, arg := range call.Args() {
			if text, ok := arg.AsLiteral().(types.String); !ok || len(text) > maxSought {
				return fmt.Errorf("contains takes a constant of at most %d bytes", maxSought)
			}
		}
	}
	return nil
}

// fieldOf returns the name in f.name, has(f.name), f["name"] and "name" in f.
func fieldOf(e ast.Expr) (name string, ok bool) {
	var of, key ast.Expr
	switch call := e.AsCall(); {
	case e.Kind() == ast.SelectKind:
		return e.AsSelect().FieldName(), e.AsSelect().Operand().AsIdent() == "f"
	case call.FunctionName() == operators.Index:
		of, key = call.Args()[0], call.Args()[1]
	case call.FunctionName() == operators.In:
		key, of = call.Args()[0], call.Args()[1]
	default:
		return "", false
	}
	text, ok := key.AsLiteral().(types.String)
	return string(text), ok && of.AsIdent() == "f"
}

// ErrNoVerdict means that an expression has no result for an entry: a field is missing or no number, or the values are too large.
var ErrNoVerdict = errors.New("filter: no verdict")

// ErrNoField is the ErrNoVerdict of a missing field.
var ErrNoField = fmt.Errorf("%w: a field is missing", ErrNoVerdict)

// Match reports whether an entry matches, and the units that this took. fields yields its fields with their values;
// of a field that comes twice, the last value counts. idMS is the first part of its ID.
func (f *Filter) Match(idMS int64, fields iter.Seq2[[]byte, []byte]) (ok bool, cost int, err error) {
	values, cost := f.read(fields)
	if cost > maxCost {
		return false, maxCost, ErrNoVerdict
	}
	out, _, err := f.program.Eval(variables(idMS, values))           // it turns a panic into an error
	if err != nil && strings.HasPrefix(err.Error(), "no such key") { // cel-go exports no type for it
		return false, cost, ErrNoField
	}
	if err != nil {
		return false, cost, ErrNoVerdict
	}
	return out == types.True, cost, nil
}

// read returns the values of the fields that the expression names, and the units of a verdict on them.
func (f *Filter) read(fields iter.Seq2[[]byte, []byte]) (values map[string]string, cost int) {
	values, steps, bytes := make(map[string]string, len(f.uses)), f.nodes, 0
	for field, value := range fields {
		steps++
		if n := f.uses[string(field)]; n > 0 {
			values[string(field)] = string(value)
			bytes += n * len(value)
		}
	}
	return values, 1 + f.extra + steps/nodesUnit + bytes/bytesUnit
}

// variables returns the input of a program.
func variables(idMS int64, values map[string]string) map[string]any {
	return map[string]any{"f": values, "id_ms": idMS}
}
