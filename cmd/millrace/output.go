package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"text/tabwriter"

	"sigs.k8s.io/yaml"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

// forPeople reports whether the output is a table.
func (o *operator) forPeople() bool { return o.output == "table" || o.output == "wide" }

// print writes a result as --output says. jsonl has a line for each element of a list.
func (o *operator) print(w io.Writer, result any, table func(io.Writer) error) error {
	enc := json.NewEncoder(w)
	switch list := reflect.ValueOf(result); {
	case o.forPeople():
		return table(w)
	case o.output == "yaml":
		b, err := yaml.Marshal(result)
		if err == nil {
			_, err = w.Write(b)
		}
		return err
	case o.output == "json":
		enc.SetIndent("", "  ")
	case list.Kind() == reflect.Slice:
		for i := range list.Len() {
			if err := enc.Encode(list.Index(i).Interface()); err != nil {
				return err
			}
		}
		return nil
	}
	return enc.Encode(result)
}

// maxCell is the number of characters after which a cell is shortened, unless the output is wide.
const maxCell = 120

// printRows writes a list.
func printRows[T any](o *operator, w io.Writer, rows []T, t columns.Of[T]) error {
	return o.print(w, rows, func(w io.Writer) error {
		most := maxCell
		if o.output == "wide" {
			most = math.MaxInt
		}
		_, err := fmt.Fprintln(w, strings.Join(t.Lines(rows, most), "\n"))
		return err
	})
}

// unlessEmpty returns the cell for a text that may be absent. A table shows an absent text as "-", and an empty name in quotes.
func unlessEmpty(t admin.Text) string {
	if t == "" {
		return ""
	}
	return t.String()
}

// printFacts writes one thing. Its table has a line for each name and value in facts, and then for each in more.
func (o *operator) printFacts(w io.Writer, result any, more []admin.Fact, facts ...any) error {
	return o.print(w, result, func(w io.Writer) error {
		for _, f := range more {
			facts = append(facts, f.Label, f.Value)
		}
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		for f := range slices.Chunk(facts, 2) {
			fmt.Fprintf(t, "%v\t%v\n", f...)
		}
		return t.Flush()
	})
}

// isScreen reports whether w is a terminal that takes escape sequences.
func isScreen(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && isTerminal(f) && os.Getenv("TERM") != "dumb"
}

// incomplete returns nil if gaps is empty. Otherwise the command says which rows it lacks, and ends with exitUnhealthy.
func incomplete(gaps string) error {
	if gaps == "" {
		return nil
	}
	return &codeError{exitUnhealthy, errors.New(gaps)}
}
