package rows

import (
	"bytes"
	"cmp"
	"io"
	"iter"

	"millrace/admin"
)

// The lines of "millrace stream export" mark their beginning and their end, so that a cut between two lines shows. Programs expect an entry in
// each line, and no further member in it. So the marks are white space before a closing brace, which means nothing to a reader of JSON:
// a tab in the first line, and a space in the last one. A program that rewrites the JSON, such as jq, removes both.
const beginMark, endMark = "\t", " "

// WriteExport writes entries as JSON lines. After an error they have no end mark.
func WriteExport(w io.Writer, entries iter.Seq2[admin.Entry, error]) error {
	var held []byte // the latest line without its brace, until it is known whether another follows
	release := func(mark string) (err error) {
		if held != nil {
			held = append(append(held, mark...), "}\n"...)
			_, err = w.Write(held)
		}
		return err
	}
	mark := beginMark
	for e, err := range entries {
		if errWrite := release(""); err != nil || errWrite != nil {
			return cmp.Or(err, errWrite)
		}
		line := e.AppendJSON(held[:0])
		held, mark = append(line[:len(line)-1], mark...), ""
	}
	return release(endMark)
}

// followMarks notes the marks of the latest object, which is an exported entry. Several exports may be joined.
func (j *objects) followMarks() error {
	body, ends := bytes.CutSuffix(j.raw[:len(j.raw)-1], []byte(endMark))
	if bytes.HasSuffix(body, []byte("]"+beginMark)) {
		if err := j.missEndMark(); err != nil {
			return err
		}
		j.exportFrom = j.frame.first
	}
	if ends && j.exportFrom == 0 && bytes.HasSuffix(body, []byte("]")) {
		return j.reportCut(j.frame.first, "the export that ends here lacks its first line")
	}
	if ends {
		j.exportFrom = 0
	}
	return nil
}

// missEndMark reports an export that has begun and not ended.
func (j *objects) missEndMark() error {
	if j.exportFrom == 0 {
		return nil
	}
	return j.reportCut(j.exportFrom, "the export that begins here lacks its last line")
}

// reportCut refuses a file with a cut export. A pipe gets only a note: its entries are added by now, and it may come from head or grep.
func (j *objects) reportCut(line int, lack string) error {
	switch {
	case j.opts.saysJSON():
	case j.opts.Whole:
		return errorAt(line, "%s, so it is cut off or filtered; export it again, or add --format jsonl to load it as it is", lack)
	case !j.warnedOfCut:
		j.warnedOfCut = true
		j.opts.note("warning: line %d: %s, so it is cut off or filtered", line, lack)
	}
	return nil
}
