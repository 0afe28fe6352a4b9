package stream

import (
	"encoding/binary"
	"fmt"
	"strings"

	"millrace/kv"
)

// PrintRecord describes a key of the state and its value in words, for the dump tool, for
// tests and for errors. It shows a value that it cannot read in hex, with the reason.
func PrintRecord(key, value []byte) string {
	text, err := printValue(key, value)
	if err != nil {
		text = fmt.Sprintf("%x (%v)", value, err)
	}
	return PrintKey(key) + ": " + text
}

// CheckRecord returns an error when it cannot read a key of the state or its value.
func CheckRecord(key, value []byte) error {
	_, err := printValue(key, value)
	return err
}

// printValue describes the value of any key of the state.
func printValue(key, value []byte) (string, error) {
	if len(key) < 5 {
		return "", fmt.Errorf("stream: key of %d bytes", len(key))
	}
	n := int(binary.BigEndian.Uint16(key[2:]))
	if n == kv.SystemLen && isIntentTag(key[4]) {
		return printIntentValue(key, value)
	}
	if n == kv.SystemLen && isTierTag(key[4]) {
		return printTierValue(key, value)
	}
	if n == kv.SystemLen && isScriptTag(key[4]) {
		return printScriptValue(key[4:], value)
	}
	if n == kv.SystemLen && isLeaseTag(key[4]) {
		return printLeaseValue(key, value)
	}
	if n == kv.SystemLen {
		return printSystem(key[4], value)
	}
	if n == indexLen {
		if _, _, ok := parseIndexKey(key); !ok || len(value) != 0 {
			return "", fmt.Errorf("stream: index key of %d bytes with a value of %d", len(key), len(value))
		}
		return "-", nil
	}
	if n != valueLen {
		if len(key) != 4+n {
			return "", fmt.Errorf("stream: key of %d bytes with a name of %d", len(key), n)
		}
		h, err := decodeHead(key[4:], value)
		if err != nil {
			return "", err
		}
		return h.print(), nil
	}
	if len(key) <= valuePrefixLen {
		return "", fmt.Errorf("stream: key of %d bytes for a record of a value", len(key))
	}
	return printValueRecord(key[valuePrefixLen], key[valuePrefixLen+1:], value)
}

// printValueRecord describes a record of a value: the kind in its key, the rest of the key, and
// its value.
func printValueRecord(kind byte, rest, value []byte) (string, error) {
	switch kind {
	case kindGroup, kindName, kindConsumer, kindPending, kindOwned, kindDue:
		return printGroupValue(kind, rest, value)
	case kindOrder:
		return printOrderValue(rest, value)
	case kindField, kindMember, kindScore:
		return printElement(kind, value)
	case kindIID, kindIIDOrder, kindIIDAge, kindProducer:
		return printIDMPRecord(&Head{}, kind, value)
	case kindListElement:
		return printListElement(value)
	case kindValue:
		return fmt.Sprintf("%q", value), nil
	case kindLayout:
		return printLayout(value)
	case kindRetry:
		if len(value) != 0 {
			return "", fmt.Errorf("stream: the key of a retry policy has a value")
		}
		return "-", nil
	case kindScheduled:
		s, err := decodeScheduled(value)
		return s.print(), err
	case kindRepeating, kindNewest:
		id, err := storedID(value)
		return id.String(), err
	case kindEnd:
		if _, ok := endOfKey(rest); !ok || len(value) != 0 {
			return "", fmt.Errorf("stream: deadline of an entry with %d bytes in the key and %d in the value", len(rest), len(value))
		}
		return "-", nil
	case kindEntry:
		return printEntries(rest, value)
	case kindHoles:
		d, err := decodeHoles(value)
		return d.print(), err
	case kindGaps:
		g, err := decodeGaps(value)
		return g.print(), err
	case kindChunk:
		if len(rest) != idBytes {
			return "", fmt.Errorf("stream: chunk key of %d bytes", len(rest))
		}
		c, err := decodeChunk(idOfKey(rest), value)
		return c.print(), err
	}
	return "", fmt.Errorf("stream: unknown kind %q", kind)
}

// printGroupValue describes the value of a group or of one of its parts. rest is the key
// after the kind.
func printGroupValue(kind byte, rest, value []byte) (string, error) {
	switch kind {
	case kindGroup:
		g, err := decodeGroup(rest, value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("gid=%d delivered=%v entriesRead=%d pending=%d consumers=%d nextCID=%d released=%d minPending=%v maxPending=%v minDue=%#x,%v loose=%d%s",
			g.gid, g.delivered, g.entriesRead, g.pending, g.consumers, g.nextCID, g.released, g.minPending, g.maxPending, g.minDue, g.minDueID, g.loose, g.printClaimFrom()+g.printLeftovers()+g.wait.print()+g.retry.print()+g.order.print()), nil
	case kindName:
		if len(value) != 8 {
			return "", fmt.Errorf("stream: number of a consumer of %d bytes", len(value))
		}
		return fmt.Sprintf("cid=%d", binary.BigEndian.Uint64(value)), nil
	case kindConsumer:
		c, err := decodeConsumer(value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%q cid=%d seenMS=%d activeMS=%d pending=%d minOwned=%v loose=%d",
			c.name, c.cid, c.seenMS, c.activeMS, c.pending, c.minOwned, c.loose), nil
	case kindPending:
		if len(rest) < idBytes {
			return "", fmt.Errorf("stream: key of a run with %d bytes after the kind", len(rest))
		}
		var r run
		err := r.decode(idOfKey(rest), value)
		return r.print(), err
	}
	if len(value) != 0 { // of kindOwned or kindDue
		return "", fmt.Errorf("stream: an index has a value")
	}
	return "-", nil
}

func printSystem(tag byte, value []byte) (string, error) {
	switch {
	case (tag == kv.SystemExpiry || tag == kv.SystemAgenda || tag == kv.SystemCleanup) && len(value) == 0:
		return "-", nil
	case tag == kv.SystemExpiry || tag == kv.SystemAgenda:
		return "", fmt.Errorf("stream: a key of a timetable has a value")
	case tag == kv.SystemSection:
		s, err := decodeSection(0, value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("names=%d expires=%d dueMS=%d cleanups=%d", s.names, s.deadlines.count, s.deadlines.firstMS, s.cleanups) + s.agenda.print() + printPartitions(s.partitions) + s.database.print() + printLeases(&s.leases), nil
	case tag == kv.SystemPolicies, tag == kv.SystemMirrors, tag == kv.SystemFloors:
		return fmt.Sprintf("%q", value), nil
	case tag != kv.SystemState:
		return fmt.Sprintf("%x", value), nil // package shard knows its format
	}
	s, err := decodeSystem(value)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("keys=%d modified=%d expires=%d dueMS=%d cleanups=%d nodeMaxEntries=%d nodeMaxBytes=%d idmpSeconds=%d idmpMaxSize=%d",
		s.keys, s.modified, s.deadlines.count, s.deadlines.firstMS, s.cleanups,
		s.settings.chunkMaxEntries, s.settings.chunkMaxBytes, s.settings.idmpSeconds, s.settings.idmpMaxSize) + s.agenda.print() + s.printWalk() + printLeases(&s.leases) + printPartitions(s.partitions), nil
}

// printEntries describes an entry or a block. rest is its key after the kind.
func printEntries(rest, value []byte) (string, error) {
	last, several, _ := parseEntryKey(rest)
	if !several {
		return printEntry(value)
	}
	var b block
	if err := b.decode(last, value); err != nil {
		return "", err
	}
	texts := make([]string, len(b.ids))
	for i, id := range b.ids {
		text, err := printEntry(b.values[i])
		if err != nil {
			return "", err
		}
		texts[i] = id.String() + " " + text
	}
	return strings.Join(texts, "; "), nil
}

func printEntry(value []byte) (string, error) {
	words, err := entryWords(value)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	for i := 0; i < len(words); i += 2 {
		if i > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%q=%q", words[i], words[i+1])
	}
	if atMS := endOf(value); atMS != 0 {
		fmt.Fprintf(&b, " endMS=%d", atMS)
	}
	return b.String(), nil
}

func (c *chunk) print() string {
	return fmt.Sprintf("last=%v total=%d live=%d bytes=%d fields=%016x", c.Last, c.Total, c.Live, c.Bytes, c.Fields)
}

func (h *Head) print() string {
	if h.hasElements() {
		return fmt.Sprintf("%v expireAtMS=%d modified=%d number=%d length=%d added=%d %s", h.Type, h.ExpireAtMS, h.Modified, h.Number, h.Length, h.Added, h.Elements.print(h.Type))
	}
	if h.Type == TypeList {
		return fmt.Sprintf("%v expireAtMS=%d modified=%d number=%d length=%d %s", h.Type, h.ExpireAtMS, h.Modified, h.Number, h.Length, h.list.print())
	}
	if h.Type == TypeString {
		return fmt.Sprintf("%v expireAtMS=%d modified=%d number=%d length=%d", h.Type, h.ExpireAtMS, h.Modified, h.Number, h.Length)
	}
	rest := ""
	if h.trimmed.count > 0 {
		rest = fmt.Sprintf(" trimmed=[count=%d from=%v]", h.trimmed.count, h.trimmed.from)
	}
	if !h.span.none() {
		rest += fmt.Sprintf(" span=%d-%d", h.span.ms, h.span.seq)
	}
	if h.span.ms > 0 {
		rest += fmt.Sprintf(" wide=[%v %v]", h.span.from, h.span.to)
	}
	if g := h.garbage; g != (garbageHead{}) {
		rest += fmt.Sprintf(" garbage=[dueMS=%d from=%v to=%v]", g.dueMS, g.from, g.to)
	}
	if h.Fence != 0 {
		rest += fmt.Sprintf(" fence=%d", h.Fence)
	}
	if h.AgendaMS != 0 {
		rest += fmt.Sprintf(" agendaMS=%d", h.AgendaMS)
	}
	if h.ends.count > 0 {
		rest += fmt.Sprintf(" ends=%+v", h.ends)
	}
	if len(h.tend.from) > 0 {
		rest += fmt.Sprintf(" tend=%q,%d", h.tend.from, h.tend.nextMS)
	}
	if h.sched.last > 0 {
		rest += fmt.Sprintf(" sched=%+v", h.sched)
	}
	if h.compaction != (compaction{}) {
		rest += fmt.Sprintf(" compaction=%+v", h.compaction)
	}
	rest += h.policy.print() + h.part.print() + h.tier.print()
	m := &h.IDMP
	return fmt.Sprintf("%v expireAtMS=%d modified=%d number=%d length=%d added=%d last=%v maxDeleted=%v first=%v lastEntry=%v groups=%d nextGID=%d pending=%d nodes=%d "+
		"tail=[%v %s] idmp=[seconds=%d maxSize=%d pids=%d iids=%d added=%d duplicates=%d nextSeq=%d oldestSeq=%d newestMS=%d]",
		h.Type, h.ExpireAtMS, h.Modified, h.Number, h.Length, h.Added, h.Last, h.MaxDeleted, h.First, h.LastEntry, h.GroupCount, h.NextGID, h.Pending, h.Chunks,
		h.Tail.First, h.Tail.print(), m.Seconds, m.MaxSize, m.PIDs, m.IIDs, m.Added, m.Duplicates, m.NextSeq, m.OldestSeq, m.NewestMS) + rest
}
