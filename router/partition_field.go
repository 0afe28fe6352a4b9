package router

import (
	"bytes"
	"fmt"

	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
)

// sampledEntries is the number of the newest entries in which XPART CONVERT looks for its field.
const sampledEntries = 100

// refuseAbsentField returns the refusal to convert a stream by a field that none of its newest entries has, which is mostly a
// typing error. It leaves a key that it cannot read to the change itself.
func (q *request) refuseAbsentField(name, field []byte) error {
	seen, end := 0, []byte("+")
	for count := 1; seen < sampledEntries; count = 11 { // the newest entry mostly settles it, and entries may be large
		v, err := fanout.Ask(requestCluster{q, forever}, name, call.Read,
			[][]byte{[]byte("XREVRANGE"), name, end, []byte("-"), []byte("COUNT"), fmt.Append(nil, count)})
		if err != nil {
			return nil //nolint:nilerr // see above
		}
		for _, entry := range v.Elems {
			words := entry.Elems[1].Elems
			for i := 0; i < len(words); i += 2 {
				if bytes.Equal(words[i].Str, field) {
					return nil
				}
			}
			seen, end = seen+1, append([]byte("("), entry.Elems[0].Str...)
		}
		if len(v.Elems) < count || string(end) == "(0-1" {
			break
		}
	}
	if seen == 0 {
		return nil
	}
	return fanout.Refusal(fmt.Sprintf("ERR CONVERT is not possible, because none of the newest %d entries has the field '%s'. "+
		"All such entries would go to one partition; add FORCE if new entries will have it", seen, command.Printable(field, maxEcho)))
}
