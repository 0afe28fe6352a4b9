// Command apishape prints the fields, methods and signatures of exported names, one on a line. tools/apidiff.sh compares
// these lines for the names of types that have moved to another package, because apidiff does not follow such an alias.
//
//	apishape ./node.Checkup ./node.Dump
//
// It runs in the root of a module. A type is printed under the name that the given package has for it.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

// layer matches the directory of a layer in the path of an internal package. No other module can spell such a path, so the move of a
// package into a layer breaks no program.
var layer = regexp.MustCompile(`millrace/internal/(base|lang|format|service|tool)/`)

func main() {
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		file, err := exec.Command("go", "list", "-export", "-f", "{{.Export}}", path).Output()
		if err != nil {
			return nil, err
		}
		return os.Open(strings.TrimSpace(string(file)))
	})
	for _, arg := range os.Args[1:] {
		dir, name, _ := strings.Cut(strings.TrimPrefix(arg, "./"), ".")
		pkg, err := imports.Import("millrace/" + dir)
		if err != nil {
			fmt.Fprintln(os.Stderr, "apishape:", err)
			os.Exit(1)
		}
		if obj := pkg.Scope().Lookup(name); obj != nil {
			for _, line := range shape(obj) {
				fmt.Fprintln(os.Stdout, arg, layer.ReplaceAllString(localNames(pkg, line), "millrace/internal/"))
			}
		}
	}
}

// shape describes a function or variable by its type, and a type by its exported fields and methods.
func shape(obj types.Object) (lines []string) {
	if _, ok := obj.(*types.TypeName); !ok {
		return []string{unnamed(obj.Type())}
	}
	t := types.Unalias(obj.Type())
	lines = []string{fmt.Sprint("comparable ", types.Comparable(t))}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		for i := range u.NumFields() {
			if f := u.Field(i); f.Exported() {
				lines = append(lines, fmt.Sprint("field ", f.Name(), " ", f.Type(), " ", u.Tag(i)))
			}
		}
	case *types.Interface:
		lines = append(lines, fmt.Sprint("methods ", u.NumMethods())) // a new one would break implementations
	default:
		lines = append(lines, u.String())
	}
	for receiver, t := range map[string]types.Type{"value ": t, "pointer ": types.NewPointer(t)} {
		for m := range types.NewMethodSet(t).Methods() {
			if m.Obj().Exported() {
				lines = append(lines, fmt.Sprint(receiver, m.Obj().Name(), " ", unnamed(m.Type())))
			}
		}
	}
	return lines
}

// unnamed prints t, and leaves out the names of its parameters and results if it is a function.
func unnamed(t types.Type) string {
	sig, ok := t.(*types.Signature)
	if !ok {
		return t.String()
	}
	parts := []string{fmt.Sprint("func variadic=", sig.Variadic())}
	for p := range sig.Params().Variables() {
		parts = append(parts, "in", unnamed(p.Type()))
	}
	for r := range sig.Results().Variables() {
		parts = append(parts, "out", unnamed(r.Type()))
	}
	return strings.Join(parts, " ")
}

// localNames replaces the types in line by pkg's own names for them.
func localNames(pkg *types.Package, line string) string {
	for _, name := range pkg.Scope().Names() {
		if obj, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && obj.Exported() {
			for _, t := range []types.Type{obj.Type(), types.Unalias(obj.Type())} {
				line = regexp.MustCompile(regexp.QuoteMeta(t.String())+`\b`).ReplaceAllLiteralString(line, localName(pkg, t))
			}
		}
	}
	return line
}

// localName returns pkg's name for t. Of several, it prefers the one under which t is declared.
func localName(pkg *types.Package, t types.Type) string {
	names := pkg.Scope().Names()
	if named, ok := types.Unalias(t).(*types.Named); ok {
		names = append([]string{named.Obj().Name()}, names...)
	}
	for _, name := range names {
		if obj, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && obj.Exported() && types.Identical(obj.Type(), t) {
			return name
		}
	}
	return t.String()
}
