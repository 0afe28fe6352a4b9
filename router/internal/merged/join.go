package merged

import (
	"bytes"
	"errors"
	"slices"
	"strconv"

	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

const errJoinShape = fanout.Refusal("INDOUBT The answer of a partition has the wrong shape. The command may have been done.")

// A PartialError says that some partitions have done their parts of a command, and that another has failed.
type PartialError struct {
	Cause error // not wrapped, because it may say "not done"
}

// Error implements error.
func (e *PartialError) Error() string { return "merged: partly done: " + e.Cause.Error() }

// Unwrap returns call.ErrInDoubt.
func (e *PartialError) Unwrap() error { return call.ErrInDoubt }

// Join returns the encoded reply to a command from the results of all its parts. Numbers are added up, and the
// elements of arrays take the order of their IDs in argv. If some parts have failed and others have
// changed something, the error is a *PartialError.
//
// An XADD answers what became of its entry, even if a trim has failed: an error would make the client add the entry again.
func Join(cmd *command.Command, argv [][]byte, parts []Part) (reply []byte, err error) {
	if i := slices.IndexFunc(parts, adds); cmd.Name == "xadd" && i >= 0 {
		parts = parts[i : i+1]
	}
	if err = failureOf(parts); err != nil {
		return nil, err
	}
	switch first := parts[0].Result.Reply; {
	case len(parts) == 1:
		reply = first
	case first[0] == ':':
		reply = joinNumbers(parts)
	default:
		reply = joinArrays(argv, parts, cmd.Name == "xclaim")
	}
	if reply == nil {
		return nil, errJoinShape
	}
	return reply, nil
}

// failureOf returns the error of a command of which a part has failed, or nil.
func failureOf(parts []Part) (first error) {
	changed := false
	for i := range parts {
		switch err := fanout.Failure(parts[i].Result); {
		case errors.Is(err, call.ErrInDoubt):
			return err
		case err == nil:
			changed = changed || string(parts[i].Result.Reply) != ":0\r\n"
		case first == nil:
			first = err
		}
	}
	if first != nil && changed {
		return &PartialError{first}
	}
	return first
}

func joinNumbers(parts []Part) []byte {
	sum := int64(0)
	for i := range parts {
		v, _, err := resp.ParseValue(parts[i].Result.Reply)
		if err != nil || v.Kind != resp.KindInt {
			return nil
		}
		sum += v.Int
	}
	return resp.Encode(resp.Int(sum), 2)
}

// joinArrays merges arrays that have an element for each ID. If they are sparse, they leave IDs out, and each
// element begins with its ID. It returns nil if a reply has another shape.
func joinArrays(argv [][]byte, parts []Part, sparse bool) []byte {
	found := make([][]byte, len(argv))
	n, size := 0, 0
	for i := range parts {
		head, rest, _ := bytes.Cut(parts[i].Result.Reply, []byte("\r\n"))
		count, err := strconv.Atoi(string(bytes.TrimPrefix(head, []byte("*"))))
		if err != nil {
			return nil
		}
		n, size = n+count, size+len(rest)
		for _, at := range parts[i].at {
			if sparse && !beginsWithID(rest, argv[at]) {
				continue
			}
			var f resp.Framer
			used, whole, err := f.Next(rest)
			if err != nil || !whole {
				return nil
			}
			found[at], rest = rest[:used], rest[used:]
		}
		if len(rest) > 0 {
			return nil
		}
	}
	out := resp.AppendArrayLen(make([]byte, 0, size+16), n)
	for _, element := range found {
		out = append(out, element...)
	}
	return out
}

// beginsWithID reports whether the first value in b is the ID that word names, or an entry with that ID.
func beginsWithID(b, word []byte) bool {
	b = bytes.TrimPrefix(b, []byte("*2\r\n"))
	if len(b) == 0 || b[0] != '$' {
		return false
	}
	v, _, err := resp.ParseValue(b)
	got, ok := protocol.ParseID(v.Str, 0)
	want, _ := protocol.ParseID(word, 0)
	return err == nil && ok && got == want
}
