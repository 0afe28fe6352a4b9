package merged

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/protocol"
)

// Some writes need no rounds: their words say what each partition has to do. [Divide] makes their parts, and
// [Join] makes the reply. Both are pure, so that pipelined jobs and transactions can share them.

// Part is the share of one partition in a command.
type Part struct {
	Partition int
	Argv      [][]byte    // in an envelope
	Result    call.Result // the caller sets it before Join
	at        []int       // where its IDs are among the words of the command; nil: it has the whole command
	origin    bool        // Partition stands for the origin, whose index a SCALE changes
	trims     bool        // it is an XTRIM for the MINID of an XADD
	untrimmed bool        // it is an XADD that leaves its MINID to such an XTRIM
}

// Follows reports whether p may run only after the part before it has succeeded. A refused XADD must not trim.
func (p *Part) Follows(before *Part) bool { return p.trims && !before.trims }

// IDs returns the number of IDs that Divide has given to p.
func (p *Part) IDs() int { return len(p.at) }

// idList says where a command has its IDs.
type idList struct {
	key     int  // index of the stream's name
	from    int  // index of the first ID, or of the first word that may be IDS
	counted bool // IDS and their number precede them
	options bool // other words may follow them
	tickets bool // they are tickets or names
	most    int  // a command with more is refused; zero: no bound
}

var idLists = map[string]idList{
	"xack":          {key: 1, from: 3},
	"xdel":          {key: 1, from: 2},
	"xclaim":        {key: 1, from: 5, options: true},
	"xackdel":       {key: 1, from: 3, counted: true},
	"xdelex":        {key: 1, from: 2, counted: true},
	"xnack":         {key: 1, from: 4, counted: true},
	"xsched|cancel": {key: 2, from: 3, tickets: true, most: protocol.MaxSchedCount},
}

// Divides reports whether [Divide] knows cmd.
func Divides(cmd *command.Command) bool {
	_, byID := idLists[cmd.Name]
	return byID || cmd.Name == "xadd" || cmd.Name == "xtrim"
}

// LASTID would make each partition skip the entries below one ID, although no partition has delivered them.
var errLastID = resp.Err("ERR LASTID is not supported on a partitioned stream")

// Each part repeats the words of its command that are not IDs, so these are bounded.
const maxSharedWords, maxSharedBytes = 64, 128 << 10

var errSharedWords = resp.Err(fmt.Sprintf("ERR the names and options of the command are too long for a partitioned stream: at most %d words, of %d KiB together",
	maxSharedWords, maxSharedBytes>>10))

// tooLongToShare reports whether the words of argv outside of argv[from:to] exceed these bounds.
func tooLongToShare(argv [][]byte, from, to int) bool {
	size := 0
	for i, word := range argv {
		if i < from || i >= to {
			size += len(word)
		}
	}
	return len(argv)-(to-from) > maxSharedWords || size > maxSharedBytes
}

// Divide returns the parts of a command, at most one for each partition, or a refusal. argv has passed Command.Check.
//
// An ID of a partition that l lacks goes to the partition that would be its parent. That one answers as for
// any missing ID, or redirects if l is out of date. A malformed command goes to partition 0, which refuses it.
func Divide(l *partition.Layout, cmd *command.Command, argv [][]byte) ([]Part, *resp.Value) {
	return DivideRest(l, cmd, argv, nil, len(argv))
}

// DivideRest is Divide without the work of the parts that are done, which may stem from an earlier version of l.
// No part gets more than stepIDs IDs, so a partition may get several parts. They must run in order.
func DivideRest(l *partition.Layout, cmd *command.Command, argv [][]byte, done []Part, stepIDs int) ([]Part, *resp.Value) {
	switch cmd.Name {
	case "xadd":
		return divideAdd(l, argv, done), nil
	case "xtrim":
		if tooLongToShare(argv, 0, 0) {
			return nil, &errSharedWords
		}
		return toAll(l, argv, done), nil
	}
	list := idLists[cmd.Name]
	from, to := list.find(argv)
	if list.options && slices.ContainsFunc(argv[to:], func(w []byte) bool { return command.IsWord(w, "LASTID") }) {
		return nil, &errLastID
	}
	parts := list.assign(l, argv[:to], from, done, stepIDs)
	if len(parts) == 0 && len(done) == 0 {
		parts = []Part{{}}
	}
	if len(parts) > 1 && tooLongToShare(argv, from, to) {
		return nil, &errSharedWords
	}
	for i := range parts {
		p := &parts[i]
		p.Argv, p.origin = l.For(p.Partition, list.words(argv, from, to, p.at), list.key), p.Partition == l.Len()
	}
	return parts, nil
}

// divideAdd gives an XADD to the partition of its key, and its MINID to the others, unless it names one partition.
// MAXLEN stays with the entry: it bounds each partition, and only the one that grows can pass that bound.
func divideAdd(l *partition.Layout, argv [][]byte, done []Part) (parts []Part) {
	if !slices.ContainsFunc(done, adds) {
		entry, _ := protocol.EntryOf(argv)
		p := l.OfKey(partition.Key(entry, l.Field))
		parts = []Part{{Partition: p, Argv: l.For(p, argv, 1)}}
	}
	trim := protocol.MinIDTrimOf(argv)
	if trim == nil || !bytes.Equal(argv[1], l.Name) {
		return parts
	}
	for _, p := range toAll(l, trim.Argv, slices.Concat(done, parts)) {
		p.trims = true
		parts = append(parts, p)
	}
	return parts
}

// RefusalOfCondition returns what a partition answers to an XADD with IFLAST or FENCE.
func RefusalOfCondition(argv [][]byte) resp.Value {
	a, malformed := protocol.ParseAdd(argv)
	return *cmp.Or(malformed, a.UnfitForPartitions())
}

// adds reports whether a part of an XADD has its entry.
func adds(p Part) bool { return !p.trims }

// toAll gives the whole command to each partition that is not done.
func toAll(l *partition.Layout, argv [][]byte, done []Part) (parts []Part) {
	var skip [partition.Max + 1]bool
	for i := range done {
		if done[i].origin {
			skip[l.Len()] = true
		} else if !done[i].untrimmed {
			skip[done[i].Partition] = true
		}
	}
	for p := range l.Holders() {
		if !skip[p] {
			parts = append(parts, Part{Partition: p, Argv: l.For(p, argv, 1), origin: p == l.Len()})
		}
	}
	return parts
}

// find returns where the IDs are in argv. The range is empty if the command is malformed.
func (list idList) find(argv [][]byte) (from, to int) {
	from, to = list.from, len(argv)
	switch {
	case list.options:
		for to = from; to < len(argv); to++ {
			if _, ok := protocol.ParseID(argv[to], 0); !ok {
				break
			}
		}
	case list.counted:
		to = from
		for i := from; i+1 < len(argv); i++ {
			if !command.IsWord(argv[i], "IDS") {
				continue
			}
			n, ok := command.ParseInt(argv[i+1])
			if !ok || n < 1 || n > int64(len(argv)-i-2) {
				return from, from
			}
			from, to = i+2, i+2+int(n) // the last list counts
			i = to - 1
		}
	case list.most > 0 && to-from > list.most:
		to = from
	}
	return from, to
}

// assign divides the IDs in argv[from:] that no part in done has. It returns nil if one of them is malformed.
func (list idList) assign(l *partition.Layout, argv [][]byte, from int, done []Part, stepIDs int) (parts []Part) {
	var skip []bool
	if len(done) > 0 {
		skip = make([]bool, len(argv))
	}
	for i := range done {
		for _, at := range done[i].at {
			skip[at] = true
		}
	}
	var newest [partition.Max + 1]int32 // one more than the index of a partition's last part
	for at := from; at < len(argv); at++ {
		if skip != nil && skip[at] {
			continue
		}
		p, ok := list.partitionOf(l, argv[at])
		if !ok {
			return nil
		}
		if newest[p] == 0 || len(parts[newest[p]-1].at) >= stepIDs {
			parts = append(parts, Part{Partition: p, at: make([]int, 0, min(len(argv)-at, 16))})
			newest[p] = int32(len(parts))
		}
		part := &parts[newest[p]-1]
		part.at = append(part.at, at)
	}
	return parts
}

// partitionOf returns the partition that has assigned an ID or a ticket. A partitioned stream has no schedules
// with names, so any partition can say that a name is missing.
func (list idList) partitionOf(l *partition.Layout, word []byte) (p int, ok bool) {
	if list.tickets {
		ticket, _ := protocol.ParseTicket(word)
		return l.OfTicket(ticket.Seq), true
	}
	id, ok := protocol.ParseID(word, 0)
	return l.OfID(id.MS, id.Seq), ok
}

// words returns argv with the words at the indexes at in place of argv[from:to].
func (list idList) words(argv [][]byte, from, to int, at []int) [][]byte {
	if at == nil || len(at) == to-from {
		return argv
	}
	out := append(make([][]byte, 0, len(argv)-(to-from)+len(at)), argv[:from]...)
	if list.counted {
		out[from-1] = strconv.AppendInt(nil, int64(len(at)), 10)
	}
	for _, i := range at {
		out = append(out, argv[i])
	}
	return append(out, argv[to:]...)
}
