package command

import (
	"fmt"
	"math"
	"strconv"

	"millrace/resp"
)

// Read holds the arguments of one XREAD or XREADGROUP. Routing, blocking, splitting over
// shards and running all use this value, so that the words are read in one place, and
// [Read.Words] writes them again for a call to one shard.
type Read struct {
	Grouped         bool // whether the command is XREADGROUP
	Group, Consumer []byte

	Count    int64 // most entries of one stream; zero: no limit
	MaxCount int64 // most entries of the whole reply; zero: no limit
	MaxSize  int64 // bytes of the reply after which no entry follows; zero: no limit

	Blocks  bool  // whether BLOCK was given
	BlockMS int64 // how long the call may wait; zero: for ever

	Claims    bool  // whether CLAIM was given
	MinIdleMS int64 // how long an entry must have been pending for CLAIM

	NoAck bool

	// Joined says that the reply will be joined with other entries, so that it must not have an entry's last delivery.
	// Its option, _JOINED, is for a router's calls to shards.
	Joined bool
	// Share says which entries a piece of a read may get. Its option, _SHARE, is for a router's calls to shards.
	Share Share

	// Attempt is zero unless a router may ask for the reply again. Its option, _ATTEMPT, is for a router's calls to shards.
	Attempt Attempt

	// Room is like MaxSize, but gives the first streams of an XREAD no priority. Its option, _ROOM, is for a router's calls to shards.
	Room int64

	Filter []byte   // the expression that entries of XREAD must match; nil: none
	Fields [][]byte // the fields that entries keep in the reply; nil: all

	First     int      // index of the first key among the words
	Keys, IDs [][]byte // of equal length: the ID for each key
}

const (
	// MaxReadKeys is how many keys XREAD and XREADGROUP may name, because nothing else runs in a shard while
	// XREADGROUP looks at them.
	MaxReadKeys = 10_000
	// MaxGroupName is the greatest length of the name of a group or a consumer, in bytes. The names are parts of
	// keys, of which every replica keeps some in memory.
	MaxGroupName = 4096
)

// The refusals of what Redis allows without a bound.
var (
	errManyKeys  = resp.Err(fmt.Sprintf("ERR the command names more than %d keys; send it in parts", MaxReadKeys))
	errGroupName = resp.Err(fmt.Sprintf("ERR the name of a group or a consumer has at most %d bytes", MaxGroupName))
)

// maxReadFields bounds the names of FIELDS, because each field of an entry is compared with all of them.
const maxReadFields = 32

// The refusals of Millrace's own options.
var (
	errFilterOption = resp.Err("ERR The FILTER option is only supported by XREAD. XGROUP CFGSET gives a group a filter.")
	errReadFields   = resp.Err(fmt.Sprintf("ERR FIELDS must be followed by a number from 1 to %d, and so many names", maxReadFields))
)

// CheckGroupNames returns the refusal of names of groups and consumers that are too long, or nil.
func CheckGroupNames(names ...[]byte) *resp.Value {
	for _, name := range names {
		if len(name) > MaxGroupName {
			return &errGroupName
		}
	}
	return nil
}

// Refusals of the words of XREAD and XREADGROUP, with Redis's texts.
var (
	errUnbalancedRead  = resp.Err("ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified.")
	errUnbalancedGroup = resp.Err("ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.")
	errMissingGroup    = resp.Err("ERR Missing GROUP option for XREADGROUP")
	errGroupOption     = resp.Err("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.")
	errNoAckOption     = resp.Err("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.")
	errClaimOption     = resp.Err("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.")
	errMinIdleInt      = resp.Err("ERR min-idle-time is not an integer or out of range")
	errMinIdleNeg      = resp.Err("ERR min-idle-time must be a positive integer")
	errMaxCount        = resp.Err("ERR MAXCOUNT must be a positive integer")
	errMaxCountSmall   = resp.Err("ERR MAXCOUNT must be greater than or equal to COUNT")
	errMaxSize         = resp.Err("ERR MAXSIZE must be a positive integer")
	errTimeoutInt      = resp.Err("ERR timeout is not an integer or out of range")
	errTimeoutNeg      = resp.Err("ERR timeout is negative")
	errTimeoutRange    = resp.Err("ERR timeout is out of range")
)

// MaxTimeoutMS is the longest time that BLOCK takes, in milliseconds. Redis refuses a time
// that overflows when its clock is added; this package has no clock, so it keeps the
// difference free for any clock.
const MaxTimeoutMS = math.MaxInt64 - 1<<44

// ParseRead reads the words of XREADGROUP, or of XREAD when group is false. It does not
// look at the IDs, because Redis finds a wrong ID only after it has looked at the keys.
// Redis too reads both commands with one function: xreadCommand in redis src/t_stream.c.
func ParseRead(argv [][]byte, group bool) (r Read, refusal *resp.Value) {
	for i := 1; i < len(argv) && r.First == 0; {
		used, refusal := r.option(argv[i:], group)
		if refusal != nil {
			return r, refusal
		}
		if IsWord(argv[i], "STREAMS") {
			r.First = i + 1
		}
		i += used
	}
	switch {
	case r.First == 0:
		return r, &ErrSyntax
	case group && !r.Grouped:
		return r, &errMissingGroup
	case r.MaxCount > 0 && r.MaxCount < r.Count:
		return r, &errMaxCountSmall
	case len(r.Keys) > MaxReadKeys:
		return r, &errManyKeys
	}
	return r, CheckGroupNames(r.Group, r.Consumer)
}

// option reads the option that words begin with, and returns how many words it used.
func (r *Read) option(words [][]byte, group bool) (used int, refusal *resp.Value) {
	word, more := words[0], len(words)-1
	switch {
	case IsWord(word, "BLOCK") && more > 0:
		r.Blocks = true
		r.BlockMS, refusal = parseTimeout(words[1])
		return 2, refusal
	case IsWord(word, "COUNT") && more > 0:
		n, ok := ParseInt(words[1])
		if !ok {
			return 0, &ErrNotInteger
		}
		r.Count = max(n, 0)
		return 2, nil
	case IsWord(word, "MAXCOUNT") && more > 0:
		r.MaxCount, refusal = parsePositive(words[1], &errMaxCount)
		return 2, refusal
	case IsWord(word, "MAXSIZE") && more > 0:
		r.MaxSize, refusal = parsePositive(words[1], &errMaxSize)
		return 2, refusal
	case IsWord(word, "STREAMS") && more > 0:
		if more%2 != 0 {
			if group {
				return 0, &errUnbalancedGroup
			}
			return 0, &errUnbalancedRead
		}
		r.Keys, r.IDs = words[1:1+more/2], words[1+more/2:]
		return len(words), nil
	case IsWord(word, "GROUP") && more > 1:
		if !group {
			return 0, &errGroupOption
		}
		r.Grouped, r.Group, r.Consumer = true, words[1], words[2]
		return 3, nil
	case IsWord(word, "CLAIM") && more > 0:
		if !group {
			return 0, &errClaimOption
		}
		r.Claims = true
		r.MinIdleMS, refusal = parseMinIdle(words[1])
		return 2, refusal
	case IsWord(word, "FILTER") && more > 0:
		if group {
			return 0, &errFilterOption
		}
		r.Filter = append([]byte{}, words[1]...) // not nil, even if it is empty
		return 2, nil
	case IsWord(word, "FIELDS") && more > 1:
		n, ok := ParseInt(words[1])
		if !ok || n < 1 || n > int64(min(more-1, maxReadFields)) {
			return 0, &errReadFields
		}
		r.Fields = words[2 : 2+n]
		return 2 + int(n), nil
	case IsWord(word, "NOACK"):
		if !group {
			return 0, &errNoAckOption
		}
		r.NoAck = true
		return 1, nil
	case group && IsWord(word, "_JOINED"):
		r.Joined = true
		return 1, nil
	case group && IsWord(word, "_SHARE") && more > 0:
		if n, _ := ParseInt(words[1]); n > 0 && n <= int64(ShareUnwatch) {
			r.Share = Share(n)
			return 2, nil
		}
	case group && IsWord(word, "_ATTEMPT") && more > 0:
		if r.Attempt = parseAttempt(words[1]); !r.Attempt.IsZero() {
			return 2, nil
		}
	case !group && IsWord(word, "_ROOM") && more > 0:
		if r.Room, _ = ParseInt(words[1]); r.Room > 0 {
			return 2, nil
		}
	}
	return 0, &ErrSyntax
}

// Words returns the words of a command called name with the options of r, and the keys at
// the given positions with their IDs. A caller that wants to leave an option out, such as
// BLOCK, clears it in a copy of r first.
func (r *Read) Words(name string, at []int) [][]byte {
	out := make([][]byte, 0, 16+2*len(at))
	out = append(out, []byte(name))
	number := func(option string, n int64) {
		out = append(out, []byte(option), strconv.AppendInt(nil, n, 10))
	}
	if !r.Attempt.IsZero() {
		out = append(out, AttemptOption, r.Attempt.Append(nil))
	}
	if r.Grouped {
		out = append(out, []byte("GROUP"), r.Group, r.Consumer)
	}
	if r.Count > 0 {
		number("COUNT", r.Count)
	}
	if r.MaxCount > 0 {
		number("MAXCOUNT", r.MaxCount)
	}
	if r.MaxSize > 0 {
		number("MAXSIZE", r.MaxSize)
	}
	if r.Blocks {
		number("BLOCK", r.BlockMS)
	}
	if r.Claims {
		number("CLAIM", r.MinIdleMS)
	}
	if r.NoAck {
		out = append(out, []byte("NOACK"))
	}
	if r.Joined {
		out = append(out, []byte("_JOINED"))
	}
	if r.Share > 0 {
		number("_SHARE", int64(r.Share))
	}
	if r.Room > 0 {
		number("_ROOM", r.Room)
	}
	if r.Filter != nil {
		out = append(out, []byte("FILTER"), r.Filter)
	}
	if r.Fields != nil {
		number("FIELDS", int64(len(r.Fields)))
		out = append(out, r.Fields...)
	}
	out = append(out, []byte("STREAMS"))
	for _, i := range at {
		out = append(out, r.Keys[i])
	}
	for _, i := range at {
		out = append(out, r.IDs[i])
	}
	return out
}

// Selects reports whether FILTER or FIELDS was given.
func (r *Read) Selects() bool { return r.Filter != nil || r.Fields != nil }

// Capped reports whether a limit on the whole reply was given.
func (r *Read) Capped() bool { return r.MaxCount > 0 || r.MaxSize > 0 }

// After returns r with the rest of its caps, when the reply holds entries that count
// sizeBytes already. ok is false when no entry may follow them. For example, after 3
// entries a MAXCOUNT of 10 is 7, and a COUNT of 8 is 7 as well.
func (r *Read) After(entries, sizeBytes int64) (rest Read, ok bool) {
	if r.MaxCount > 0 && entries >= r.MaxCount || r.MaxSize > 0 && entries > 0 && sizeBytes >= r.MaxSize {
		return Read{}, false
	}
	rest = *r
	if r.MaxCount > 0 {
		rest.MaxCount -= entries
		rest.Count = min(r.Count, rest.MaxCount) // because a COUNT above MAXCOUNT is refused
	}
	if r.MaxSize > 0 {
		rest.MaxSize -= sizeBytes
	}
	return rest, true
}

// ReadKeys returns the indexes of the keys of XREADGROUP, or of XREAD when group is false;
// nil when the words are malformed. The words have to be parsed for it, because a group, a
// consumer or a key may be called "streams".
func ReadKeys(argv [][]byte, group bool) []int {
	r, refusal := ParseRead(argv, group)
	if refusal != nil {
		return nil
	}
	idx := make([]int, len(r.Keys))
	for i := range idx {
		idx[i] = r.First + i
	}
	return idx
}

// parseTimeout reads the milliseconds of BLOCK; zero means for ever.
func parseTimeout(b []byte) (int64, *resp.Value) {
	ms, ok := ParseInt(b)
	switch {
	case !ok:
		return 0, &errTimeoutInt
	case ms < 0:
		return 0, &errTimeoutNeg
	case ms > MaxTimeoutMS:
		return 0, &errTimeoutRange
	}
	return ms, nil
}

// parseMinIdle reads the milliseconds of CLAIM.
func parseMinIdle(b []byte) (int64, *resp.Value) {
	ms, ok := ParseInt(b)
	switch {
	case !ok:
		return 0, &errMinIdleInt
	case ms < 0:
		return 0, &errMinIdleNeg
	}
	return ms, nil
}

// parsePositive reads an integer above zero. tooSmall is the refusal of a smaller one.
func parsePositive(b []byte, tooSmall *resp.Value) (int64, *resp.Value) {
	n, ok := ParseInt(b)
	if !ok {
		return 0, &ErrNotInteger
	}
	if n <= 0 {
		return 0, tooSmall
	}
	return n, nil
}
