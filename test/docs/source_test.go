package docs

import (
	"go/ast"
	"go/build"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// source is the code of the program, without tests and examples. The reference pages take their facts
// from its text, because most of them are in names that their packages do not export.
type source struct {
	t        *testing.T
	fset     *token.FileSet
	files    map[string]*ast.File      // by path
	paths    []string                  // sorted
	packages map[string]*types.Package // by directory; filled on demand
}

func readSource(t *testing.T) *source {
	s := &source{t: t, fset: token.NewFileSet(), files: map[string]*ast.File{}, packages: map[string]*types.Package{}}
	linux := build.Default // so that the pages are the same on each system
	linux.GOOS, linux.GOARCH = "linux", "amd64"
	for _, file := range readTree(t).sources {
		top, _, _ := strings.Cut(file, "/")
		if strings.HasSuffix(file, "_test.go") || slices.Contains([]string{"test", "examples", "deploy", "tools"}, top) {
			continue
		}
		if built, err := linux.MatchFile(filepath.Join(root, path.Dir(file)), path.Base(file)); err != nil || !built {
			continue
		}
		parsed, err := parser.ParseFile(s.fset, file, read(t, file), parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		s.files[file], s.paths = parsed, append(s.paths, file)
	}
	slices.Sort(s.paths)
	return s
}

// scope returns the names that the package in dir declares. It does not load imports, so a constant
// that depends on another package has no value.
func (s *source) scope(dir string) *types.Scope {
	if s.packages[dir] == nil {
		var files []*ast.File
		for _, file := range s.paths {
			if path.Dir(file) == dir {
				files = append(files, s.files[file])
			}
		}
		config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
		s.packages[dir], _ = config.Check(dir, s.fset, files, nil) // the errors are about the imports
	}
	return s.packages[dir].Scope()
}

// constant returns the value of an integer constant such as "stream.maxGroups".
func (s *source) constant(name string) int64 {
	dir, ident, _ := strings.Cut(name, ".")
	if c, ok := s.scope(dir).Lookup(ident).(*types.Const); ok {
		if n, exact := constant.Int64Val(constant.ToInt(c.Val())); exact {
			return n
		}
	}
	s.t.Errorf("%s is no integer constant", name)
	return 0
}

// routerLimit returns the default of a field of router.Limits.
func (s *source) routerLimit(field string) int64 {
	if m := regexp.MustCompile(`\(&l\.` + field + `, (.*)\)`).FindStringSubmatch(read(s.t, "router/config.go")); m != nil {
		if v, err := types.Eval(s.fset, nil, token.NoPos, m[1]); err == nil {
			n, _ := constant.Int64Val(v.Value)
			return n
		}
	}
	s.t.Errorf("router/config.go has no default for %s", field)
	return 0
}

// each calls visit with each node of each file, in the order of the paths.
func (s *source) each(visit func(file string, n ast.Node)) {
	for _, file := range s.paths {
		for n := range ast.Preorder(s.files[file]) {
			visit(file, n)
		}
	}
}

var formatVerb = regexp.MustCompile(`%[.\d]*[a-z]`)

// textOf returns the string that e computes, with … for each part that is not a literal.
func textOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		return textOf(e.X) + textOf(e.Y)
	case *ast.CallExpr:
		if types.ExprString(e.Fun) == "fmt.Sprintf" {
			return formatVerb.ReplaceAllString(textOf(e.Args[0]), "…")
		}
	}
	return "…"
}

// finding is a text in the code.
type finding struct {
	Key  string // the text, by which its note is found
	File string
}

// logMessages returns the messages that a logger gets at a level such as "Warn", sorted.
func (s *source) logMessages(level string) []finding {
	var found []finding
	s.each(func(file string, n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			return
		}
		message, callee := textOf(call.Args[0]), strings.ToLower(types.ExprString(call.Fun))
		switch {
		case strings.HasSuffix(callee, ".log") && len(call.Args) > 2 && level == "Warn": // the level varies, up to Warn
			if message = textOf(call.Args[2]); strings.HasPrefix(message, "…") {
				return
			}
		case message == "…": // passed on from a library or a caller
			return
		case callee == "p.refused" && level == "Warn": // node/internal/peer logs through this function
		case !strings.HasSuffix(callee, "."+strings.ToLower(level)) || !strings.Contains(callee, "log"):
			return
		}
		found = append(found, finding{Key: message, File: file})
	})
	return sortedByKey(found)
}

var (
	errorWord = regexp.MustCompile(`^-?([A-Z]{3,}) [^<\[]`)
	// errorName matches the names of functions that make an error reply, and of constants that hold one.
	errorName = regexp.MustCompile(`^(resp\.Err|(\w+\.)?(refuse|refusal)|errorReply|ScriptUndone|text[A-Z]\w*)$`)
)

// errorWords returns each first word of the error replies.
func (s *source) errorWords() []finding {
	var found []finding
	s.each(func(file string, n ast.Node) {
		var name string
		var values []ast.Expr
		switch n := n.(type) {
		case *ast.CallExpr:
			name, values = types.ExprString(n.Fun), n.Args
		case *ast.ValueSpec:
			name, values = n.Names[0].Name, n.Values
		case *ast.ReturnStmt:
			if path.Dir(file) == "router" { // its checks return the text of a refusal
				name, values = "refusal", n.Results
			}
		}
		for _, value := range values {
			if m := errorWord.FindStringSubmatch(textOf(value)); m != nil && errorName.MatchString(name) {
				found = append(found, finding{Key: m[1], File: file})
			}
		}
	})
	return sortedByKey(found)
}

// sortedByKey sorts findings, and keeps the first one of each key.
func sortedByKey(found []finding) []finding {
	slices.SortStableFunc(found, func(a, b finding) int { return strings.Compare(strings.ToLower(a.Key), strings.ToLower(b.Key)) })
	return slices.CompactFunc(found, func(a, b finding) bool { return a.Key == b.Key })
}

// exitCodes returns the numbers with which the program can end.
func (s *source) exitCodes() []finding {
	codes := []int64{s.constant("node.ExitMisfit")}
	for _, dir := range []string{"cmd/millrace/internal/cli", "raftlog/disk"} {
		scope := s.scope(dir)
		for _, name := range scope.Names() {
			if c, ok := scope.Lookup(name).(*types.Const); ok && (strings.HasPrefix(name, "Exit") || c.Type().String() == "raftlog/disk.Class") {
				codes = append(codes, s.constant(dir+"."+name))
			}
		}
	}
	slices.Sort(codes)
	var found []finding
	for _, code := range slices.Compact(codes) {
		found = append(found, finding{Key: strconv.FormatInt(code, 10)})
	}
	return found
}
