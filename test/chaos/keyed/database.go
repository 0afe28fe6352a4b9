package keyed

import (
	"fmt"
	"strconv"
	"strings"

	"millrace/test/chaos/check"
)

// Key is a key in a database. Other databases have a key of the same name. So each value that a client writes names its
// database, and a read of another database's value breaks V4.
type Key struct {
	DB   int
	Name string
}

func (k Key) String() string { return fmt.Sprintf("%s of database %d", k.Name, k.DB) }

// value returns the value of the write with a number: "3:17" is write 17 in database 3.
func (k Key) value(number int) string { return fmt.Sprintf("%d:%d", k.DB, number) }

// number returns the number of a value that was read, if it is from one of so many writes. Otherwise it adds a violation of V4 or of invariant.
func (k Key) number(value string, writes int, invariant string, p *check.Problems) (int, bool) {
	db, text, named := strings.Cut(value, ":")
	n, err := strconv.Atoi(text)
	switch {
	case named && db != strconv.Itoa(k.DB):
		p.Add("V4", "%v has %q, which belongs to another database", k, value)
	case err != nil || n < 0 || n >= writes:
		p.Add(invariant, "%v has %q, which nobody sent", k, value)
	default:
		return n, true
	}
	return 0, false
}
