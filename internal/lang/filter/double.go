package filter

import (
	"regexp"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"millrace/internal/base/pinned"
)

// cel-go reads numbers with strconv, whose results depend on the release of Go. So it gets them through pinned.FloatText.

// pinnedDouble replaces the function double for strings.
var pinnedDouble = cel.Function(overloads.TypeConvertDouble,
	cel.Overload(overloads.StringToDouble, []*cel.Type{cel.StringType}, cel.DoubleType, cel.UnaryBinding(func(v ref.Val) ref.Val {
		text, _ := v.(types.String) // cel-go has checked the type
		return types.String(pinned.FloatText(string(text))).ConvertToType(types.DoubleType)
	})))

// withDigits matches the tokens that may contain digits: comments, raw strings, other strings, names and numbers.
var withDigits = regexp.MustCompile(`(?s)//[^\n]*` +
	`|(?:[bB]?[rR]|[rR][bB])(?:""".*?"""|'''.*?'''|".*?"|'.*?')` +
	`|"""(?:\\.|[^\\])*?"""|'''(?:\\.|[^\\])*?'''|"(?:\\.|[^\\])*?"|'(?:\\.|[^\\])*?'` +
	`|[A-Za-z_]\w*|\d*\.?\d+(?:[eE][+-]?\d+)?`)

// pinNumbers applies pinned.FloatText to the numbers in an expression. That leaves other tokens as they are.
func pinNumbers(text string) string { return withDigits.ReplaceAllStringFunc(text, pinned.FloatText) }
