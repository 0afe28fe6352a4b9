// Package rows reads entries from the files that people have: JSON lines, a JSON array, and CSV or TSV with a header.
//
// Values stay the text that was written, and fields keep their order. Input that could be read in two ways is refused
// with its line and a remedy. The remedies name flags of "millrace stream add", which fill [Options].
//
// [Read] holds one row at a time. It hands a row over before it reads on, so a row from a slow pipe is never held back.
// A [Loader] adds the rows to a stream.
package rows

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"path/filepath"
	"strings"

	"millrace/admin"
	"millrace/internal/base/limit"
)

// Limits of one row. A file may have any number of rows.
const (
	maxEntryBytes = limit.CommandBytes           // of all names and values
	maxFields     = 1 << 16                      // as for an entry of a stream
	maxTableBytes = limit.CommandBytes           // of the text of a row in a table
	maxJSONBytes  = 6*limit.CommandBytes + 2<<20 // of the text of an object; an escape takes six bytes for one
	maxDepth      = 10_000                       // of objects and arrays, as in encoding/json
)

// Row is an entry that was read.
type Row struct {
	Line  int      // on which it begins, from 1
	ID    string   // from a line of "millrace stream export"; otherwise empty
	Words []string // names and values in turn
}

// Size returns the bytes of the names and values.
func (r Row) Size() (n int) {
	for _, w := range r.Words {
		n += len(w)
	}
	return n
}

// check refuses a row that no stream would take.
func (r Row) check() error {
	switch {
	case len(r.Words) == 0:
		return errorAt(r.Line, "the object is empty, and an entry needs a field")
	case len(r.Words) > 2*maxFields:
		return tooManyFields(r.Line)
	case r.Size() > maxEntryBytes:
		return errorAt(r.Line, "the entry has %s bytes, and the limit is %d MiB", admin.Number(int64(r.Size())), maxEntryBytes>>20)
	}
	return nil
}

func tooManyFields(line int) error {
	return errorAt(line, "the entry has more than %s fields, which is the limit", admin.Number(maxFields))
}

// Options settle questions that the input leaves open. The zero value finds out as much as it can.
type Options struct {
	Name       string   // of the file, if there is one; .csv and .tsv say that it is a table
	Format     string   // json, jsonl, csv or tsv
	Encoding   string   // such as windows-1252; empty: UTF-8, or UTF-16 with a byte order mark
	Separator  string   // one character, or its name
	HeaderLine int      // from 1
	Columns    []string // names for the columns; unless HeaderLine is set too, the table has no header
	KeepIDs    bool     // the input is meant to be from "millrace stream export"
	Whole      bool     // nothing is added until all is read, so an export without its end can still be refused
	// Note is told how the input was understood, and which lines were skipped. It is called a few times at most, and may be nil.
	Note func(text string)
}

// Check refuses options that are malformed or that contradict each other.
func (o Options) Check() error {
	switch strings.ToLower(o.Format) {
	case "", "csv", "tsv":
	case "json", "jsonl":
		if o.hasTableOption() {
			return errors.New("--separator, --header-line and --columns are for tables, not for --format " + o.Format)
		}
	default:
		return fmt.Errorf("--format: %q is not json, jsonl, csv or tsv", o.Format)
	}
	if o.HeaderLine < 0 {
		return errors.New("--header-line: lines count from 1; for a table without a header, use --columns")
	}
	_, badSeparator := parseSeparator(o.Separator)
	_, badEncoding := findCharmap(o.Encoding)
	return errors.Join(badSeparator, badEncoding)
}

func (o Options) hasTableOption() bool {
	return o.Separator != "" || o.HeaderLine > 0 || len(o.Columns) > 0
}

// is reports whether Format is format.
func (o Options) is(format string) bool { return strings.EqualFold(o.Format, format) }

// saysJSON and saysTable report whether the options settle the format.
func (o Options) saysJSON() bool  { return o.is("json") || o.is("jsonl") }
func (o Options) saysTable() bool { return o.is("csv") || o.is("tsv") || o.hasTableOption() }

// namedAsTable reports whether the name of the file is that of a table.
func (o Options) namedAsTable() bool {
	ending := strings.ToLower(filepath.Ext(o.Name))
	return ending == ".csv" || ending == ".tsv"
}

// inFile puts the name of the file, if there is one, before err.
func (o Options) inFile(err error) error {
	if o.Name == "" {
		return err
	}
	return fmt.Errorf("%s: %w", o.Name, err)
}

func (o Options) note(format string, args ...any) {
	if o.Note != nil {
		o.Note(fmt.Sprintf(format, args...))
	}
}

// Read yields the rows of r in order. It ends after the first error, which wraps the error of r if reading has failed.
func Read(r io.Reader, o Options) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		next, err := open(r, o)
		for err == nil {
			var row Row
			if row, err = next(); err == nil {
				err = row.check()
			}
			if err == nil && !yield(row, nil) {
				return
			}
		}
		if !errors.Is(err, errEnd) {
			yield(Row{}, err)
		}
	}
}

// errEnd is the regular end of the input. It is not io.EOF, because an error of the caller's reader may wrap that.
var errEnd = errors.New("end of input")

// ended turns the io.EOF of a reader into errEnd.
func ended(err error) error {
	if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is a failure
		return errEnd
	}
	return err
}

// open returns a function that reads the next row of r. The first visible character tells the format.
func open(r io.Reader, o Options) (func() (Row, error), error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	src, err := openText(r, o)
	if err != nil {
		return nil, ended(err)
	}
	first, err := firstVisible(src)
	switch {
	case err != nil:
		return nil, ended(err)
	case o.saysJSON(), !o.saysTable() && (first == '{' || first == '['):
		return newObjects(src, o).next, nil
	case first == '<' && !o.saysTable():
		return nil, errors.New("this looks like XML or HTML; convert it to JSON or CSV, or add --format csv if it is a table")
	}
	t, err := openTable(src, o)
	if err != nil {
		return nil, err
	}
	return t.next, nil
}

// firstVisible returns the first byte that is not white space, and leaves all of them in src.
func firstVisible(src *bufio.Reader) (byte, error) {
	for n := 1; ; n++ {
		b, err := src.Peek(n)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			return 0, fmt.Errorf("the input begins with more than %d KiB of white space", src.Size()>>10)
		case err != nil:
			return 0, err
		case !isSpace(b[n-1]):
			return b[n-1], nil
		}
	}
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' }

func errorAt(line int, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
}

// excerpt quotes the start of a value for a message.
func excerpt(s string) string {
	const most = 60
	short := fmt.Sprintf("%.*q", most, s)
	if len(fmt.Sprintf("%.*s", most, s)) < len(s) {
		short += "…"
	}
	return short
}
