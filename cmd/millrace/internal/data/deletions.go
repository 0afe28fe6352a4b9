package data

import (
	"fmt"

	"millrace/admin"
)

// deletions counts the keys or entries that a verb has deleted.
type deletions struct {
	count int64
	// repeated says that a step ran more than once. Its last try does not count what the earlier ones have deleted.
	repeated bool
}

// add runs a step that is safe to repeat, as [admin.Conn.RepeatChange] does, and adds the number that its last try returns.
func (d *deletions) add(c *admin.Conn, step func() (int64, error)) error {
	var n, tries int64
	err := c.RepeatChange(func(bool) (err error) {
		tries++
		n, err = step()
		return err
	})
	d.count += n
	d.repeated = d.repeated || tries > 1
	return err
}

// String returns "7", or "at least 7".
func (d *deletions) String() string {
	if d.repeated {
		return fmt.Sprint("at least ", d.count)
	}
	return fmt.Sprint(d.count)
}
