package keyspace

import (
	"errors"
	"math"
	"strconv"

	"millrace/internal/lang/glob"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// ParseUnsigned reads one half of an ID, or a cursor. The rule is that of Redis's string2ull: it tries
// string2ll first, and then C's strtoull, which accepts leading blanks, a sign and leading
// zeros. A minus sign negates modulo 2^64.
func ParseUnsigned(b []byte) (uint64, bool) {
	if v, ok := command.ParseInt(b); ok {
		return uint64(v), v >= 0
	}
	for len(b) > 0 && (b[0] == ' ' || '\t' <= b[0] && b[0] <= '\r') {
		b = b[1:]
	}
	negative := false
	if len(b) > 0 && (b[0] == '+' || b[0] == '-') {
		negative = b[0] == '-'
		b = b[1:]
	}
	if len(b) == 0 {
		return 0, false
	}
	var v uint64
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		d := uint64(c - '0')
		if v > math.MaxUint64/10 || v*10 > math.MaxUint64-d {
			return 0, false
		}
		v = v*10 + d
	}
	if negative {
		v = -v
	}
	return v, true
}

// DeadlineArg is a time to live among the arguments of SET, GETEX, SETEX and PSETEX.
type DeadlineArg struct {
	Command  string // for the error text
	Text     []byte // nil: none was given
	Seconds  bool   // otherwise milliseconds
	Relative bool   // to now; otherwise to the Unix epoch
}

// At returns the deadline in milliseconds since the Unix epoch, or zero when none was
// given. The rule is Redis's: getExpireMillisecondsOrReply in redis src/t_string.c. A
// command's Check, which has no clock, passes zero for nowMS: then At refuses only times
// that are wrong at any time.
func (a *DeadlineArg) At(nowMS int64) (int64, *resp.Value) {
	if a.Text == nil {
		return 0, nil
	}
	n, ok := command.ParseInt(a.Text)
	switch {
	case !ok:
		return 0, &command.ErrNotInteger
	case n <= 0 || a.Seconds && n > math.MaxInt64/1000:
		return 0, BadExpireTime(a.Command)
	}
	if a.Seconds {
		n *= 1000
	}
	if a.Relative {
		if n > math.MaxInt64-nowMS {
			return 0, BadExpireTime(a.Command)
		}
		n += nowMS
	}
	return n, nil
}

// BadExpireTime returns the refusal of a deadline that is out of range.
func BadExpireTime(command string) *resp.Value {
	e := resp.Err("ERR invalid expire time in '" + command + "' command")
	return &e
}

// The bounds of the work of one SCAN, whatever COUNT says.
const (
	defaultScanCount = 10
	// MaxScanCount bounds the number of keys that are looked at.
	MaxScanCount = 10_000
	// MaxScanWork bounds the bytes of names answered and the work of matching, so that
	// neither long names nor odd patterns make a step long.
	MaxScanWork = 4 << 20
)

// Refusals of SCAN and KEYS.
var (
	ErrCursor  = resp.Err("ERR invalid cursor")
	ErrPattern = resp.Err("ERR The pattern is longer than " + strconv.Itoa(MaxPattern) + " bytes")
)

// ScanArgs holds the arguments of SCAN.
type ScanArgs struct {
	From    Place
	Count   int64
	Pattern []byte // nil: every name
	Typ     []byte // nil: every type
	Alive   bool   // no key has expired; see Tx.NoneExpired
}

// ParseScan reads the arguments of SCAN.
func ParseScan(argv [][]byte) (a ScanArgs, refusal *resp.Value) {
	a.Count = defaultScanCount
	cursor, ok := ParseUnsigned(argv[1])
	if !ok {
		return a, &ErrCursor
	}
	a.From = Place(cursor)
	for i := 2; i < len(argv); i += 2 {
		if i+1 == len(argv) {
			return a, &command.ErrSyntax
		}
		value := argv[i+1]
		switch {
		case command.IsWord(argv[i], "COUNT"):
			n, ok := command.ParseInt(value)
			if !ok {
				return a, &command.ErrNotInteger
			}
			if n < 1 {
				return a, &command.ErrSyntax
			}
			a.Count = min(n, MaxScanCount)
		case command.IsWord(argv[i], "MATCH"):
			if len(value) > MaxPattern {
				return a, &ErrPattern
			}
			if a.Pattern = value; string(value) == "*" {
				a.Pattern = nil
			}
		case command.IsWord(argv[i], "TYPE"):
			a.Typ = value
		default:
			return a, &command.ErrSyntax
		}
	}
	return a, nil
}

// ParseIncrement reads argv[2] as an integer.
func ParseIncrement(argv [][]byte) (int64, *resp.Value) {
	n, ok := command.ParseInt(argv[2])
	if !ok {
		return 0, &command.ErrNotInteger
	}
	return n, nil
}

// DeadlineOptions are the options that set a deadline.
var DeadlineOptions = []struct {
	Word              string
	Seconds, Relative bool
}{
	{"EX", true, true}, {"PX", false, true}, {"EXAT", true, false}, {"PXAT", false, false},
}

var errPopCount = resp.Err("ERR value is out of range, must be positive")

// ParsePopCount returns the optional count of LPOP, ZPOPMIN and their like, or -1 if there is none.
func ParsePopCount(argv [][]byte) (count int64, refusal *resp.Value) {
	switch {
	case len(argv) == 2:
		return -1, nil
	case len(argv) > 3:
		return 0, &command.ErrSyntax
	}
	count, ok := command.ParseInt(argv[2])
	if !ok || count < 0 {
		return 0, &errPopCount
	}
	return count, nil
}

// MaxPattern bounds the patterns of SCAN and KEYS, in bytes.
const MaxPattern = 4096

// maxMatchWork bounds the work of a match of one name, which takes some milliseconds. A pattern of 4 KiB on a
// name of 64 KiB could take half a second otherwise.
const maxMatchWork = 1 << 20

// longMatchWork is the further work for each byte of a name beyond the first 64 KiB. It lets *id* search a job of any size.
const longMatchWork = 4

var (
	// errMatchWork ends a command whose pattern takes more work than maxMatchWork; see RefuseHeavyPattern.
	errMatchWork     = errors.New("stream: the pattern takes too much work")
	errHeavyPattern  = resp.Err("ERR the pattern takes more than " + strconv.Itoa(maxMatchWork) + " steps on a long name; use a shorter one")
	errHeavyAtLevel3 = resp.Err("ERR the pattern takes too much work on a long name; use a shorter one")
)

// RefuseHeavyPattern returns what a command has answered, or a refusal if err is errMatchWork.
func (tx *Tx) RefuseHeavyPattern(v resp.Value, err error) (resp.Value, error) {
	if errors.Is(err, errMatchWork) {
		return *tx.Reworded(&errHeavyPattern, &errHeavyAtLevel3), nil
	}
	return v, err
}

// Match is glob.MatchWithin, and takes units for the work. It ends when the budget does.
func (tx *Tx) Match(pattern, s []byte) (ok bool, work int, err error) {
	most, tooMuch := maxMatchWork+longMatchWork*max(len(s)-64<<10, 0), errMatchWork
	if left := tx.Budget - tx.Spent; left < most/matchUnit {
		most, tooMuch = max(left, 0)*matchUnit, ErrOverspent
	}
	if ok, work = glob.MatchWithin(pattern, s, most); work > most {
		return false, work, FirstError(tx.StepUnanswered(most/matchUnit), tooMuch)
	}
	return ok, work, tx.Step(work / matchUnit)
}
