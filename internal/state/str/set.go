package str

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
// [EX s | PX ms | EXAT unix-s | PXAT unix-ms | KEEPTTL]: makes key a string, whatever it
// held, and answers OK, or null when the condition does not hold. With GET it answers the
// old string in both cases.
var set = keyspace.Command{
	Command: command.Command{
		Name: "set", Arity: -3, Flags: command.Write | command.DenyOOM,
		Usage: "key value condition:[NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest:int | IFDNE ifdne-digest:int] [GET] expiration:[EX seconds:int | PX milliseconds:int | EXAT unix-time-seconds:time | PXAT unix-time-milliseconds:time | KEEPTTL]",
		History: []string{
			"2.6.12 `EX` and `PX` are new, and the conditions `NX` and `XX`.",
			"6.0.0 `KEEPTTL` is new.",
			"6.2.0 `GET` is new, as are `EXAT` and `PXAT`.",
			"7.0.0 `NX` can go with `GET`.",
			"8.4.0 Four conditions on the old value are new: `IFEQ`, `IFNE`, `IFDEQ`, `IFDNE`.",
		},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update variable_flags"},
		Categories: []string{"write", "string", "slow"},
		Since:      "1.0.0", Group: "string",
		Summary:    "Makes a key a string, whatever it was before.",
		Complexity: "O(1)",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseSet(argv, 3, "set")
			return refusal
		},
	},
	Work: keyspace.ValueWork,
	Destroys: func(argv [][]byte, _ int) bool {
		a, refusal := parseSet(argv, 3, "set")
		return refusal == nil && !a.nx && !a.get && a.match.word == ""
	},
	Run: runSet,
}

// setArgs holds the options of SET, MSETEX and GETEX.
type setArgs struct {
	nx, xx, get bool
	match       stringMatch
	keepTTL     bool
	persist     bool   // of GETEX only
	ttlWord     string // the option that gave ttl, or empty
	ttl         keyspace.DeadlineArg
}

// ttlOption reads an option of keyspace.DeadlineOptions at argv[i] and returns the index of its last word, or
// i-1 when there is no such option or it contradicts an earlier one.
func (a *setArgs) ttlOption(argv [][]byte, i int) int {
	for _, w := range keyspace.DeadlineOptions {
		if !command.IsWord(argv[i], w.Word) {
			continue
		}
		// The same option may be given twice. Then the last one counts.
		if a.keepTTL || a.persist || a.ttlWord != "" && a.ttlWord != w.Word || i+1 == len(argv) {
			break
		}
		a.ttlWord = w.Word
		a.ttl.Text, a.ttl.Seconds, a.ttl.Relative = argv[i+1], w.Seconds, w.Relative
		return i + 1
	}
	return i - 1
}

// parseSet reads the options of SET or MSETEX from argv[from] on. MSETEX has no GET, and no
// condition on an old value. Options exclude each other as they do in Redis, where
// the order matters: IFEQ after NX is refused, but NX after IFEQ is not. The rule is that of
// parseExtendedStringArgumentsOrReply in redis src/t_string.c.
func parseSet(argv [][]byte, from int, name string) (a setArgs, refusal *resp.Value) {
	a.ttl.Command = name
	one := name == "set"
	for i := from; i < len(argv); i++ {
		w := argv[i]
		switch {
		case command.IsWord(w, "NX") && !a.xx:
			a.nx = true
		case command.IsWord(w, "XX") && !a.nx:
			a.xx = true
		case one && command.IsWord(w, "GET"):
			a.get = true
		case command.IsWord(w, "KEEPTTL") && a.ttlWord == "":
			a.keepTTL = true
		case one && !a.nx && !a.xx && a.match.option(argv, i):
			i++
		default:
			if last := a.ttlOption(argv, i); last >= i {
				i = last
				continue
			}
			return a, &command.ErrSyntax
		}
	}
	_, refusal = a.ttl.At(0)
	return a, refusal
}

func runSet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseSet(argv, 3, "set")
	if refusal != nil {
		return *refusal, nil
	}
	old, done, refusal, err := setString(tx, argv[1], argv[2], &a)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case a.get:
		return old, nil
	case done:
		return resp.OK, nil
	}
	return resp.Null(), nil
}

// setString runs SET with the options a. done reports whether the value was set. old is the old
// string, or null, when a has GET or a condition on the old string.
func setString(tx *keyspace.Tx, name, value []byte, a *setArgs) (old resp.Value, done bool, refusal *resp.Value, err error) {
	atMS, refusal := a.ttl.At(tx.NowMS)
	if refusal != nil {
		return old, false, refusal, nil
	}
	if len(value) > keyspace.MaxStringBytes {
		return old, false, &keyspace.ErrStringTooLong, nil
	}
	h, err := tx.Key(name)
	if err != nil {
		return old, false, nil, err
	}
	old = resp.Null()
	if h != nil && (a.get || a.match.word != "" && !a.nx) { // with NX, any value is one too many
		if h.Type != keyspace.TypeString {
			return old, false, &keyspace.ErrWrongType, nil
		}
		v, err := stringValue(tx, h)
		if err != nil {
			return old, false, nil, err
		}
		old = resp.Bulk(v)
	}
	if h != nil && a.nx || h == nil && (a.xx || a.match.missing()) {
		return old, false, nil, nil
	}
	if h != nil {
		if ok, refusal := a.match.holds(old.Str); !ok {
			return old, false, refusal, nil
		}
	}
	if a.keepTTL && h != nil {
		atMS = h.ExpireAtMS
	}
	return old, true, nil, Put(tx, name, h, value, atMS)
}
