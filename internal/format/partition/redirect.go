package partition

import (
	"bytes"
	"encoding/base64"
	"fmt"
)

// The first words of the two refusals. No client sees them.
const (
	wordRedirect = "_REROUTE "
	wordBusy     = "_CHANGING "
)

// A Redirect refuses a whole call that was routed by a wrong belief about a partitioned stream. Nothing was done.
type Redirect struct {
	// Layout is the belief of the refusing root or partition. It has only a name if there is no such partition.
	Layout *Layout
	// Busy says that a change of the stream is under way, so that the same call may succeed later.
	Busy bool
}

// Error implements error.
func (r *Redirect) Error() string {
	return fmt.Sprintf("partition: the layout of %q has changed", r.Layout.Name)
}

// Text returns r as the text of an error reply.
func (r *Redirect) Text() string {
	word := wordRedirect
	if r.Busy {
		word = wordBusy
	}
	return word + base64.StdEncoding.EncodeToString(r.Layout.Append(nil))
}

// ParseRedirect reads the text of an error reply. It returns nil for any other error.
func ParseRedirect(text []byte) *Redirect {
	rest, ok := bytes.CutPrefix(text, []byte(wordRedirect))
	busy := !ok
	if busy {
		if rest, ok = bytes.CutPrefix(text, []byte(wordBusy)); !ok {
			return nil
		}
	}
	b, err := base64.StdEncoding.AppendDecode(nil, rest)
	if err != nil {
		return nil
	}
	l, err := DecodeLayout(b)
	if err != nil {
		return nil
	}
	return &Redirect{l, busy}
}

// RedirectIn is ParseRedirect for an encoded reply of any kind. It is cheap if the reply is no redirect.
func RedirectIn(reply []byte) *Redirect {
	if len(reply) < 2 || reply[0] != '-' || reply[1] != '_' {
		return nil
	}
	return ParseRedirect(bytes.TrimSuffix(reply[1:], []byte("\r\n")))
}
