package migrate

import (
	"errors"
	"fmt"
)

// The first line of an export announces an end mark, which counts the lines between the two:
//
//	{"key":"","type":"export_begin"}
//	{"key":"cursor","type":"string","value":"7"}
//	{"key":"","lines":1,"type":"export_end"}
//
// The marks have a key because programs may rely on one in each line. Releases 0.1 and 0.2 write no marks, and a file
// may be several exports joined together. So lines outside of any marks are accepted.
const (
	beginMark = "export_begin"
	endMark   = "export_end"
)

func (r *record) isMark() bool { return r.Type == beginMark || r.Type == endMark }

// marks follows the marks of a file.
type marks struct {
	begin int    // the number of the line whose end mark is still to come, or 0
	lines uint64 // since that line
	last  bool   // the latest line is an end mark
	// miscounted is the number of the first end mark that counts other lines than the file has, or 0. That is no
	// error, because people filter exports with grep and jq.
	miscounted int
}

// take notes the next record of a file, and returns an error if an export lacks one of its marks. r is nil at the end of the file.
func (m *marks) take(r *record, line int) error {
	switch {
	case m.begin != 0 && (r == nil || r.Type == beginMark):
		return fmt.Errorf("the export that begins in line %d is cut off before its end mark: copy or export the file again", m.begin)
	case r == nil:
		return nil
	case r.Type == beginMark:
		m.begin, m.lines = line, 0
	case r.Type != endMark:
		m.lines++
	case m.begin == 0:
		return errors.New("it ends an export whose beginning is cut off: copy or export the file again")
	default:
		if m.miscounted == 0 && r.Lines != m.lines {
			m.miscounted = line
		}
		m.begin = 0
	}
	m.last = r.Type == endMark
	return nil
}
