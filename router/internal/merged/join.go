package merged

import (
	"bytes"
	"strconv"

	"millrace/command"
	"millrace/resp"
	"millrace/stream"
)

const (
	textPartlyDone = "INDOUBT Some partitions have done their part of the command, and another has answered: "
	textJoinShape  = "INDOUBT The answer of a partition has the wrong shape. The command may have been done."
)

// Join returns the encoded reply to a command from the replies of all its parts. Numbers are added up, and the
// elements of arrays take the order of their IDs in argv. If some parts have failed and others have
// changed something, the reply is INDOUBT.
func Join(cmd *command.Command, argv [][]byte, parts []Part) []byte {
	if len(parts) == 1 {
		return parts[0].Reply
	}
	if failed := failureOf(parts); failed != nil {
		return failed
	}
	var reply []byte
	if parts[0].Reply[0] == ':' {
		reply = joinNumbers(parts)
	} else {
		reply = joinArrays(argv, parts, cmd.Name == "xclaim")
	}
	if reply == nil {
		return resp.Encode(resp.Err(textJoinShape), 2)
	}
	return reply
}

// failureOf returns the error reply to a command of which a part has failed, or nil.
func failureOf(parts []Part) (failed []byte) {
	changed := false
	for i := range parts {
		switch reply := parts[i].Reply; {
		case len(reply) == 0:
			return resp.Encode(resp.Err(textJoinShape), 2)
		case bytes.HasPrefix(reply, []byte("-INDOUBT ")):
			return reply
		case reply[0] != '-':
			changed = changed || string(reply) != ":0\r\n"
		case failed == nil:
			failed = reply
		}
	}
	if failed != nil && changed {
		word, _, _ := bytes.Cut(bytes.TrimSpace(failed[1:]), []byte(" ")) // the rest may say "not done"
		return resp.Encode(resp.Err(textPartlyDone+string(word)), 2)
	}
	return failed
}

func joinNumbers(parts []Part) []byte {
	sum := int64(0)
	for i := range parts {
		v, _, err := resp.ParseValue(parts[i].Reply)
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
		head, rest, _ := bytes.Cut(parts[i].Reply, []byte("\r\n"))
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
	got, ok := stream.ParseEntryID(v.Str)
	want, _ := stream.ParseEntryID(word)
	return err == nil && ok && got == want
}
