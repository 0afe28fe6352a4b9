package cli

import (
	"cmp"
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

	"golang.org/x/term"
	"sigs.k8s.io/yaml"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

// ForPeople reports whether the output is a table.
func (o *Operator) ForPeople() bool { return o.Output == "table" || o.Output == "wide" }

// Print writes a result as --output says. jsonl has a line for each element of a list.
func (o *Operator) Print(w io.Writer, result any, table func(io.Writer) error) error {
	enc := json.NewEncoder(w)
	switch list := reflect.ValueOf(result); {
	case o.ForPeople():
		return table(w)
	case o.Output == "yaml":
		b, err := yaml.Marshal(result)
		if err == nil {
			_, err = w.Write(b)
		}
		return err
	case o.Output == "json":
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

// PrintRows writes a list.
func PrintRows[T any](o *Operator, w io.Writer, rows []T, t columns.Of[T]) error {
	return o.Print(w, rows, func(w io.Writer) error {
		most := maxCell
		if o.Output == "wide" {
			most = math.MaxInt
		}
		_, err := fmt.Fprintln(w, strings.Join(t.Lines(rows, most), "\n"))
		return err
	})
}

// UnlessEmpty returns the cell for a text that may be absent. A table shows an absent text as "-", and an empty name in quotes.
func UnlessEmpty(t admin.Text) string {
	if t == "" {
		return ""
	}
	return t.String()
}

// PrintFacts writes one thing. Its table has a line for each name and value in facts, and then for each in more.
func (o *Operator) PrintFacts(w io.Writer, result any, more []admin.Fact, facts ...any) error {
	return o.Print(w, result, func(w io.Writer) error {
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

// IsScreen reports whether w is a terminal that takes escape sequences.
func IsScreen(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && IsTerminal(f) && os.Getenv("TERM") != "dumb"
}

// Incomplete returns nil if gaps is empty. Otherwise the command says which rows it lacks, and ends with ExitUnhealthy.
func Incomplete(gaps string) error {
	if gaps == "" {
		return nil
	}
	return &CodeError{ExitUnhealthy, errors.New(gaps)}
}

// IsTerminal reports whether f is a terminal, so that a person may be reading.
func IsTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// OrDash returns s, or "-" if it is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// PrintNodes prints a table of nodes.
func PrintNodes(w io.Writer, nodes []admin.NodeStatus) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tCLIENTS\tPEERS\tSTATE\tALIVE\tLEADS\tREPLICAS\tSIZE\tDISK\tVERSION\tLOCALITY")
	for _, n := range nodes {
		state := n.State
		if n.Drained {
			state = "drained"
		}
		disk := "-"
		if n.DiskBytes > 0 {
			disk = fmt.Sprintf("%.0f%% of %s", 100*float64(n.DiskUsedBytes)/float64(n.DiskBytes), admin.Size(n.DiskBytes))
		}
		fmt.Fprintf(t, "%.8s\t%s\t%s\t%s\t%v\t%d\t%d\t%s\t%s\t%s\t%s\n", n.ID, cmp.Or(n.ClientAddr, n.ClientTLSAddr), n.PeerAddr, state, n.Alive, n.Leads, n.Replicas, admin.Size(n.Bytes), disk, n.Release, OrDash(n.Locality))
	}
	return t.Flush()
}
