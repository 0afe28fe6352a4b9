package admin

import (
	"slices"

	"millrace/resp"
)

// Transact runs commands in a transaction, and returns their replies or the first refusal. There are no replies if a watched key has changed.
func (c *Conn) Transact(commands ...[]string) ([]resp.Value, error) {
	for _, words := range slices.Concat([][]string{{"MULTI"}}, commands) {
		if _, err := c.Do(words...); err != nil {
			return nil, err
		}
	}
	replies, err := c.Change("EXEC")
	if i := slices.IndexFunc(replies.Elems, resp.Value.IsErr); i >= 0 {
		return nil, Refusal(replies.Elems[i].Str)
	}
	return replies.Elems, err
}
