package streams

// The router reads these parts of a command to find its partitions.

// ParseEntryID reads an entry's ID as XACK does, and reports whether word is one.
func ParseEntryID(word []byte) (ID, bool) { return parseID(word, 0) }

// ParseTicket reads the ticket of a delayed entry, and reports whether word is one.
func ParseTicket(word []byte) (ID, bool) { return parseTicket(word) }

// EntryOf returns the fields and values of an XADD, and whether it has IDMP or IDMPAUTO. The entry is nil if the
// command is malformed.
func EntryOf(argv [][]byte) (entry [][]byte, idempotent bool) {
	a, refusal := parseAdd(argv)
	if refusal != nil {
		return nil, false
	}
	return a.words, a.pid != nil
}

// MaxTickets is the greatest number of tickets and names in one XSCHED CANCEL.
const MaxTickets = maxSchedCount

// AddsUnconditionally reports whether an XADD has no condition that depends on the stream.
func AddsUnconditionally(argv [][]byte) bool {
	a, _ := parseAdd(argv)
	return !a.cond.hasLast && a.cond.fence == 0
}
