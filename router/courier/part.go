package courier

import (
	"bytes"
	"slices"
	"strconv"

	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/state"
	"millrace/stream/protocol"
)

// part is the delivery of a part of an intent.
//
// A stream may be scaled, deleted or partitioned between the commit and the delivery. An XADD then has a redirect in
// the receipt, and is forwarded in a further part. Those parts follow from the receipt alone, so all couriers make
// the same ones. They are delivered one after another, because two of them may hold entries with the same key.
//
// After a CONVERT, a command on the entries of the ordinary stream goes to the origin, which has them and their idempotent IDs.
// The origin redirects a new entry once more.
type part struct {
	intent.Part
	path    []byte
	depth   int   // how often its commands were forwarded
	of      []int // the indexes of its commands in the part that has forwarded them
	causeMS int64
	lost    []string // the TIERLOST replies to its deliveries; see noteLost

	answered, gone, failed bool
	replies                []resp.Value
	forwards               []*part
}

// maxDepth bounds the forwards of one command. Each needs another change of the stream.
const maxDepth = 32

var (
	replyGone    = resp.Err("INDOUBT the command has run, but its reply is gone")
	replyTooDeep = resp.Err("TRYAGAIN the stream has changed too often; this command was not done")
)

// due returns the part that is to be delivered next for p, or nil if p is complete.
func (p *part) due() *part {
	if !p.answered {
		return p
	}
	for _, f := range p.forwards {
		if due := f.due(); due != nil {
			return due
		}
	}
	return nil
}

func (p *part) forgotten() bool { return p.gone || slices.ContainsFunc(p.forwards, (*part).forgotten) }

// results returns the replies of a complete part.
func (p *part) results() []resp.Value {
	for _, f := range p.forwards {
		for i, v := range f.results() {
			p.replies[f.of[i]] = v
		}
	}
	return p.replies
}

// take notes the receipt of p.
func (p *part) take(a intent.Answer, tail [][]byte) (err error) {
	if a.Status == intent.Forgotten {
		p.answered, p.gone, p.replies = true, true, slices.Repeat([]resp.Value{replyGone}, len(p.Cmds))
		return nil
	}
	if p.replies, err = decodeReplies(a.Payload, len(p.Cmds)); err != nil {
		return err
	}
	if p.answered = true; p.depth > 0 {
		tail = nil
	}
	p.forward(a.NowMS, tail)
	return nil
}

func decodeReplies(b []byte, n int) ([]resp.Value, error) {
	replies := make([]resp.Value, n)
	for i := range replies {
		v, size, err := resp.ParseValue(b)
		if err != nil {
			return nil, fanout.ErrShape
		}
		if index, ok := bytes.CutPrefix(v.Str, []byte(intent.SameAs)); ok && v.IsErr() {
			first, err := strconv.Atoi(string(index))
			if err != nil || first < 0 || first >= i {
				return nil, fanout.ErrShape
			}
			v = replies[first]
		}
		replies[i], b = v, b[size:]
	}
	return replies, nil
}

// forward sees to the commands that were redirected at nowMS.
func (p *part) forward(nowMS int64, tail [][]byte) {
	type route struct {
		by   *partition.Redirect
		slot uint16
	}
	redirects, routes := make(map[string]*partition.Redirect), make(map[route]*part)
	for i, v := range p.replies {
		if !v.IsErr() {
			continue
		}
		r, known := redirects[string(v.Str)]
		if !known {
			r = partition.ParseRedirect(v.Str)
			redirects[string(v.Str)] = r
		}
		if r == nil {
			continue
		}
		argv := slices.Concat(partition.Inner(p.Cmds[i]), tail)
		converted := r.Layout.HasOrigin() && len(argv) > 1 && bytes.Equal(argv[1], r.Layout.Name) && runsInOrigin(argv[0])
		switch {
		case !command.IsWord(argv[0], "XADD") && !converted:
			p.replies[i] = onMissingStream(argv, v)
			continue
		case p.depth == maxDepth:
			p.replies[i] = replyTooDeep
			continue
		case converted:
			argv[1] = r.Layout.OriginName()
			argv = partition.Stamp{Number: r.Layout.Number, Version: partition.AnyVersion}.Wrap(argv)
		default:
			argv = readdress(argv, r.Layout)
		}
		to := route{r, kv.Slot(partition.Inner(argv)[1])}
		f := routes[to]
		if f == nil {
			f = &part{Slot: to.slot, path: intent.Below(p.path, len(p.forwards)), depth: p.depth + 1, causeMS: nowMS}
			routes[to], p.forwards = f, append(p.forwards, f)
		}
		f.Cmds, f.of = append(f.Cmds, argv), append(f.of, i)
	}
}

// runsInOrigin reports whether a command may follow a converted stream to its origin. These are the stream commands of
// state.MaySpanSlots. Another one, such as DEL, would part the origin from its stream.
func runsInOrigin(name []byte) bool {
	return slices.ContainsFunc([]string{"XADD", "XACK", "XDEL", "XACKDEL", "XTRIM"}, func(word string) bool { return command.IsWord(name, word) })
}

// readdress returns an XADD for its partition in l, or for the plain name if l has no partitions. It may change argv.
func readdress(argv [][]byte, l *partition.Layout) [][]byte {
	if l.Len() == 0 {
		argv[1] = l.Name
		return argv
	}
	entry, _ := protocol.EntryOf(argv)
	argv[1] = l.NameOf(l.OfKey(partition.Key(entry, l.Field)))
	return partition.Stamp{Number: l.Number, Version: partition.AnyVersion}.Wrap(argv)
}

// onMissingStream returns the reply of a client's command whose stream is gone. Other commands keep their redirect.
func onMissingStream(argv [][]byte, redirect resp.Value) resp.Value {
	c, refusal := state.Lookup(argv)
	if c == nil || refusal != nil {
		return redirect
	}
	switch c.Name {
	case "xack", "xdel", "xtrim":
		return resp.Int(0)
	case "xackdel":
		ids := c.IDs(argv)
		return resp.Array(slices.Repeat([]resp.Value{resp.Int(-1)}, ids.To-ids.From)...)
	}
	return redirect
}
