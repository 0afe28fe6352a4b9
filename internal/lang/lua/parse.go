package lua

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

const (
	// maxParserDepth bounds the brackets, blocks and operators that are open at once. The
	// parser has no bound of its own, and takes 500 bytes for each.
	maxParserDepth = 5 * maxDepth
	// maxSlowNumbers bounds the literals that may need long arithmetic, so that CompileCost holds.
	maxSlowNumbers = 2000
	// maxTokenInError bounds the bytes of a token that an error quotes.
	maxTokenInError = 80
)

const tooDeep = "chunk has too many syntax levels"

type syntaxError struct {
	line int
	text string
}

func (e *syntaxError) Error() string { return fmt.Sprintf("%s:%d: %s", chunkName, e.line, e.text) }

// parseChunk returns the syntax tree of src, or an error in the form of Lua's.
func parseChunk(src []byte) ([]ast.Stmt, error) {
	if err := checkTokens(src); err != nil {
		return nil, err
	}
	stmts, err := parse.Parse(bytes.NewReader(src), chunkName)
	if err == nil {
		return stmts, nil
	}
	e, ok := errors.AsType[*parse.Error](err)
	if !ok {
		return nil, &syntaxError{1, "syntax error"}
	}
	line, token, text := e.Pos.Line, e.Token, e.Message
	if line == parse.EOF {
		line, token = 1+bytes.Count(src, []byte("\n")), "<eof>"
	}
	if text == "syntax error" || text == "Invalid token" {
		text = "unexpected symbol"
	}
	return nil, &syntaxError{line, fmt.Sprintf("%s near '%s'", text, token[:min(len(token), maxTokenInError)])}
}

// checkTokens refuses a source that would take too much memory or time to compile. It leaves
// all other errors to the parser.
func checkTokens(src []byte) error {
	scanner := parse.NewScanner(bytes.NewReader(src), chunkName)
	var lexer parse.Lexer
	starts := []int{0} // the depth at the start of each open bracket or block
	depth, slowNumbers := 0, 0
	for {
		token, err := scanner.Scan(&lexer)
		if err != nil || token.Type == parse.EOF {
			return nil
		}
		switch token.Type {
		case '(', '[', '{', parse.TDo, parse.TIf, parse.TRepeat, parse.TFunction:
			depth++
			starts = append(starts, depth)
		case ')', ']', '}', parse.TEnd:
			if last := len(starts) - 1; last > 0 {
				depth, starts = starts[last]-1, starts[:last]
			}
		case parse.TUntil: // ends a block, and a new expression follows
			starts = starts[:max(1, len(starts)-1)]
			depth = starts[len(starts)-1]
		case parse.T2Comma, '^', '-', '#', parse.TNot: // these can wait for the end of the expression
			depth++
		case ',', ';', '=', parse.TIn, parse.TWhile, parse.TElseIf, parse.TReturn: // a new expression follows
			depth = starts[len(starts)-1]
		case parse.TNumber:
			if isSlowNumber(token.Str) {
				slowNumbers++
			}
		}
		if depth > maxParserDepth {
			return &syntaxError{token.Pos.Line, tooDeep}
		}
		if slowNumbers > maxSlowNumbers {
			return &syntaxError{token.Pos.Line, fmt.Sprintf("chunk has more than %d numbers with an exponent", maxSlowNumbers)}
		}
	}
}
