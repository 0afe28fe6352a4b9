package streams

import (
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid]
// [MAXLEN | MINID [= | ~] threshold [LIMIT count]] [IFLAST id] [FENCE n] [EX s | PX ms | EXAT unix-s | PXAT unix-ms]
// [DELAY ms | AT unix-ms] * | id field value [field value …]: adds an entry, trims the stream, and answers the entry's ID. It answers null when the
// stream is missing and NOMKSTREAM is given. When the idempotent ID is known already, XADD
// adds nothing and answers the ID of the entry that was added with it. Only then it looks at IFLAST
// and FENCE (entries_fence.go), so that a writer may repeat an XADD whose outcome it does not know. With DELAY or AT it
// answers a ticket, and the entry is added later (queue_scheduled.go).
var xadd = keyspace.Command{
	Command: command.Command{
		Name: "xadd", Arity: -5, Flags: command.Write | command.DenyOOM | command.Fast,
		Tips:  []string{"nondeterministic_output"},
		Usage: "key [NOMKSTREAM] condition:[KEEPREF|DELREF|ACKED] idmp:[IDMPAUTO pid | IDMP idmp-ids:(pid iid)] trim:[strategy:(MAXLEN|MINID) operator:[equal==|approximately=~] threshold [LIMIT count:int]] [IFLAST last-id] [FENCE fence:int] expiration:[EX seconds:int | PX milliseconds:int | EXAT unix-time-seconds:time | PXAT unix-time-milliseconds:time] later:[DELAY delay | AT due:time] id_or_auto:(auto_id=*|id) field_value:(field value)...",
		History: []string{
			"6.2.0 `NOMKSTREAM`, `MINID` and `LIMIT` are new.",
			"7.0.0 An ID can have its time only: `<ms>-*`.",
			"8.2.0 `KEEPREF`, `DELREF`, `ACKED` are new.",
			"8.6.0 `IDMP` and `IDMPAUTO` are new.",
		},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Categories: []string{"write", "stream", "fast"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Adds an entry to the end of a stream, which need not exist before.",
		Complexity: "O(N) for an entry of N bytes, plus the trim, which costs as much as XTRIM.",
		Check:      func(argv [][]byte) *resp.Value { return checkAddAt(level.WrongUnitsAreRefused, argv) },
		Resolve:    resolver(resolveXAdd).resolve,
	},
	CheckAt: checkAddAt,
	Work:    trimWork,
	Run:     withTx(runXAdd),
}

// Refusals of XADD.
var (
	errAddZero      = resp.Err("ERR The ID specified in XADD must be greater than 0-0")
	errAddSmall     = resp.Err("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	errAddExhausted = resp.Err("ERR The stream has exhausted the last possible ID, unable to add more items")
	errAddTooLarge  = resp.Err("ERR Elements are too large to be stored")
)

// Refusals of idempotent IDs.
var (
	errIDMPTwice   = resp.Err("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
	errIDMPNoPID   = resp.Err("ERR syntax error, IDMP requires a non-empty producer ID")
	errIDMPNoIID   = resp.Err("ERR syntax error, IDMP requires a non-empty idempotent ID")
	errIDMPAutoPID = resp.Err("ERR syntax error, IDMPAUTO requires a non-empty producer ID")
	errIDMPOnlyNew = resp.Err("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
)

// addArgs holds the arguments of XADD.
type addArgs struct {
	trim       trimArgs
	cond       appendIf
	noMkStream bool
	auto       bool // the ID is "*"
	autoSeq    bool // the ID is "ms-*"; id holds ms
	id         ID
	pid, iid   []byte   // producer ID and idempotent ID; pid is nil when there is no IDMP
	autoIID    bool     // whether iid is computed from words (IDMPAUTO)
	timedIID   bool     // whether the delay is a part of that iid; see entries_idmp_auto.go
	words      [][]byte // fields and values in turn
	delay      delayArg
	end        keyspace.DeadlineArg
	endMS      int64 // the deadline of the entry, once place was called; zero: none
}

// idempotency reads IDMP or IDMPAUTO at argv[i] and returns the index of its last word, or
// i-1 when there is neither.
func (a *addArgs) idempotency(argv [][]byte, i int) (int, *resp.Value) {
	more := len(argv) - 1 - i
	auto := command.IsWord(argv[i], "IDMPAUTO")
	switch {
	case auto && more >= 1 || command.IsWord(argv[i], "IDMP") && more >= 2:
	default:
		return i - 1, nil
	}
	if a.pid != nil {
		return i, &errIDMPTwice
	}
	a.pid, a.autoIID = argv[i+1], auto
	switch {
	case len(a.pid) == 0 && auto:
		return i, &errIDMPAutoPID
	case len(a.pid) == 0:
		return i, &errIDMPNoPID
	case !auto:
		a.iid = argv[i+2]
		if len(a.iid) == 0 {
			return i, &errIDMPNoIID
		}
		i++
	}
	return i + 1, nil
}

// parseID reads the ID of a new entry, which may be "*", and reports whether it is one.
func (a *addArgs) parseID(word []byte) (ok bool) {
	if len(word) == 1 && word[0] == '*' {
		a.auto = true
		return true
	}
	a.id, a.autoSeq, ok = parseNewID(word)
	return ok
}

// parseAdd reads the arguments of XADD. The options come first, in any order. The ID is the
// first word that is not an option.
func parseAdd(argv [][]byte) (a addArgs, refusal *resp.Value) {
	i := 2
	for ; i < len(argv); i++ {
		if len(argv[i]) == 1 && argv[i][0] == '*' { // as in most XADDs; no option need be tried
			a.auto = true
			break
		}
		if command.IsWord(argv[i], "NOMKSTREAM") {
			a.noMkStream = true
			continue
		}
		last, refusal := a.trim.option(argv, i)
		if refusal == nil && last < i {
			last, refusal = a.idempotency(argv, i)
		}
		if refusal == nil && last < i {
			last, refusal = a.cond.option(argv, i)
		}
		if refusal == nil && last < i {
			last, refusal = parseDeadlineOption(&a.end, argv, i)
		}
		if refusal == nil && last < i {
			last, refusal = a.delay.option(argv, i)
		}
		if refusal != nil {
			return a, refusal
		}
		if last >= i {
			i = last
			continue
		}
		if !a.parseID(argv[i]) {
			return a, &errInvalidID
		}
		if a.pid != nil && !a.auto {
			return a, &errIDMPOnlyNew
		}
		break
	}
	if refusal := a.trim.check(); refusal != nil {
		return a, refusal
	}
	if i >= len(argv) || (len(argv)-i-1)%2 != 0 || len(argv)-i-1 < 2 {
		return a, command.WrongArity("xadd")
	}
	a.words = argv[i+1:]
	if len(a.words) > 2*maxEntryFields {
		return a, &errEntryFields
	}
	switch {
	case a.zeroID():
		return a, &errAddZero
	case a.delay.given && !a.auto:
		return a, &errDelayOnlyNew
	case a.delay.given && (a.trim.by == trimMaxLen || a.trim.by == trimMinID || a.cond.hasLast):
		return a, &errDelayMixed
	}
	return a, nil
}

// zeroID reports whether the entry is to have the ID 0-0, which no entry can have.
func (a *addArgs) zeroID() bool { return !a.auto && !a.autoSeq && a.id.IsZero() }

// resolveXAdd makes the value of DELAY or AT plain. Only parseAdd can tell these options from fields with the same names.
func resolveXAdd(argv [][]byte) ([][]byte, *resp.Value) {
	isDelay := func(word []byte) bool { return command.IsWord(word, "DELAY") || command.IsWord(word, "AT") }
	if string(argv[2]) == "*" || !slices.ContainsFunc(argv[2:], isDelay) {
		return argv, nil
	}
	if a, _ := parseAdd(argv); a.delay.index != 0 {
		return plainOptions(argv, a.delay.index, a.delay.index+2)
	}
	return argv, nil
}

func checkXAdd(argv [][]byte) *resp.Value {
	argv, refusal := resolveXAdd(argv)
	if refusal == nil {
		_, refusal = parseAdd(argv)
	}
	return refusal
}

// nextID returns the ID for a new entry of a stream with the greatest ID last. For example,
// after 5-7 at time 5, "*" and "5-*" both give 5-8. into is the partition that gets the entry, and nil for an ordinary stream.
func (a *addArgs) nextID(into *Head, last ID, nowMS int64) (ID, *resp.Value) {
	if last == MaxID {
		return ID{}, &errAddExhausted
	}
	id := a.id
	switch {
	case into != nil:
		return into.nextPartitionID(nowMS), nil
	case a.auto:
		id, _ = last.Next(uint64(max(nowMS, 0))) // no error, because last is not MaxID
		return id, nil
	case a.autoSeq && id.MS == last.MS:
		if last.Seq == math.MaxUint64 {
			return ID{}, &errAddSmall
		}
		return ID{last.MS, last.Seq + 1}, nil
	}
	if !last.Less(id) {
		return ID{}, &errAddSmall
	}
	return id, nil
}

func runXAdd(tx *Tx, argv [][]byte) (resp.Value, error) {
	argv, noSpace := tx.unmark(argv)
	a, refusal := parseAdd(argv)
	if refusal != nil {
		return *refusal, nil
	}
	a.timedIID = a.hasTimedIID(tx.Level)
	h, refusal, err := tx.stream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if h == nil && a.noMkStream {
		return resp.Null(), nil
	}
	var into *Head
	if h.isPartition() && !tx.mirroring {
		if refusal := a.unfitForPartitions(); refusal != nil {
			return *refusal, nil
		}
		into = h
	}
	var last ID
	if h != nil {
		last = h.Last
		if a.pid != nil {
			if id, ok, err := tx.knownIID(h, &a); err != nil || ok {
				return tx.knownValue(h, id), err
			}
		}
	}
	if refusal, err = tx.refuseEntry(h, &a); noSpace && err == nil && refusal == nil {
		refusal, err = tx.refuseGrowth(h, &a)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if a.delay.dueMS(tx.NowMS) > tx.NowMS {
		return tx.delay(h, argv[1], &a)
	}
	id, refusal := a.place(tx, into, last)
	if refusal != nil {
		return *refusal, nil
	}
	if h, err = tx.add(h, argv[1], &a, id); err != nil {
		return resp.Value{}, err
	}
	if a.pid != nil {
		if err := tx.rememberIID(h, a.pid, a.idempotentID(), id); err != nil {
			return resp.Value{}, err
		}
	}
	a.trim.byAdd = true
	if _, err := tx.trimOrLeave(h, a.trim); err != nil {
		return resp.Value{}, err
	}
	return tx.newID(id), nil
}

// refuseEntry returns the refusal of a new entry by the stream h, which may be missing, or nil.
func (tx *Tx) refuseEntry(h *Head, a *addArgs) (*resp.Value, error) {
	if h.isPartition() && !tx.mirroring {
		if refusal := h.part.refuseAdd(a, tx.NowMS, tx.Level); refusal != nil {
			return refusal, nil
		}
	}
	switch {
	case tx.mirroring:
		return nil, nil
	case h == nil:
		return a.cond.check(0, ID{}), nil
	}
	if refusal := a.cond.check(h.Fence, h.Last); refusal != nil || h.policy == nil {
		return refusal, nil
	}
	if a.end.Text != nil && h.tiered() {
		return &errTierMixed, nil
	}
	return tx.fullFor(h, a)
}

// place returns the ID under which the entry is added to a stream with this last ID, or the refusal. into is as in nextID.
func (a *addArgs) place(tx *Tx, into *Head, last ID) (ID, *resp.Value) {
	id, refusal := a.nextID(into, last, tx.PeakMS())
	if refusal == nil && a.size() > listpackMaxBytes {
		refusal = &errAddTooLarge
	}
	if refusal == nil {
		a.endMS, refusal = a.end.At(tx.NowMS)
	}
	return id, refusal
}

// size returns the bytes of all fields and values.
func (a *addArgs) size() (n uint64) {
	for _, w := range a.words {
		n += uint64(len(w))
	}
	return n
}

// add adds the entry to the stream h under the ID that place has returned. A nil h is a missing stream,
// which add creates at name.
func (tx *Tx) add(h *Head, name []byte, a *addArgs, id ID) (*Head, error) {
	if h == nil {
		var err error
		if h, err = tx.createStream(name); err != nil {
			return nil, err
		}
	}
	h.Fence = max(h.Fence, a.cond.fence)
	if tx.mirroring { // a client cannot add a stray
		tx.noteStray(h, id, a.words)
	}
	tx.countKeyless(h, a.words)
	h.rests.spare(id)
	tx.TouchKey(&h.Key)
	err := tx.putEntry(h, id, a.words, a.size(), a.endMS)
	switch c := &h.compaction; {
	case err != nil || c.field == "":
	case !tx.compactionWaits(h) && !tx.copying():
		err = tx.compact(h, id, appendEntry(nil, a.words))
	case !c.walking || id.Less(c.walk):
		c.walking, c.walk = true, id
	}
	return h, err
}

// knownIID returns the ID of the entry that was added with the same idempotent ID before, and
// counts the duplicate. ok is false when there is no such entry.
func (tx *Tx) knownIID(h *Head, a *addArgs) (id ID, ok bool, err error) {
	rec, ok, err := tx.findIID(h, a.pid, a.idempotentID())
	if err == nil && !ok && a.timedIID {
		rec.id, ok, err = tx.peekUntimedIID(h, a)
	}
	if ok {
		h.IDMP.Duplicates++
		tx.dirty(h)
	}
	return rec.id, ok, err
}
