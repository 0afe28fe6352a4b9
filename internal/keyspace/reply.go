package keyspace

import (
	"bytes"
	"errors"

	"millrace/internal/base/level"
	"millrace/resp"
)

// Redis's refusals that the commands of several packages share.
var (
	ErrWrongType     = resp.Err("WRONGTYPE Operation against a key holding the wrong kind of value")
	ErrNoSuchKey     = resp.Err("ERR no such key")
	ErrSameObject    = resp.Err("ERR source and destination objects are the same")
	ErrCrossSlot     = resp.Err("CROSSSLOT Keys in request don't hash to the same slot")
	ErrStringTooLong = resp.Err("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
	ErrIncrOverflow  = resp.Err("ERR increment or decrement would overflow")
	ErrNotFloat      = resp.Err("ERR value is not a valid float")
	ErrSumFloat      = resp.Err("ERR increment would produce NaN or Infinity")
	ErrRestoreFormat = resp.Err("ERR Bad data format")
)

// TextLongKey refuses a name above MaxKeyLen.
const TextLongKey = "ERR The key is longer than a key may be: 65532 bytes, including the prefix of a numbered database"

// ErrEarly refuses a call from a router that has heard of an upgrade before the leader has.
var ErrEarly = resp.Err("TRYAGAIN The shard has yet to hear of the upgrade. The command was not done.")

// Reworded returns refusal, or below feature level 4 its earlier wording. Scripts and receipts store refusals, and their
// length counts for the budget, so all replicas must use the same text in a record.
func (tx *Tx) Reworded(refusal, atLevel3 *resp.Value) *resp.Value {
	if tx.Level < level.RewordedRefusals {
		return atLevel3
	}
	return refusal
}

// SettingRefusal returns the refusal of CONFIG SET for a fault in the value of a parameter.
func SettingRefusal(name, fault string) *resp.Value {
	return new(resp.Err("ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + fault))
}

// ErrReplyTooLarge refuses an ArrayReply that does not fit.
var ErrReplyTooLarge = resp.Err("ERR the reply would take more than 128 MiB of memory; ask for fewer elements")

// ArrayReply collects the elements that a command answers.
type ArrayReply struct {
	Out  []resp.Value
	Size int // bytes of memory
	Most int // bound of Size
	Tx   *Tx
}

// Add appends values, and reports whether the reply may grow further.
func (r *ArrayReply) Add(values ...resp.Value) bool {
	for _, v := range values {
		r.Out = append(r.Out, v)
		r.Size += ValueBytes + len(v.Str)
	}
	return r.Fits()
}

// Fits reports whether the reply is within its bound.
func (r *ArrayReply) Fits() bool { return r.Size <= r.Most }

// NewArrayReply returns an empty reply.
func (tx *Tx) NewArrayReply() ArrayReply {
	return ArrayReply{Out: []resp.Value{}, Most: tx.Room(MaxReplyMemory), Tx: tx}
}

// FirstError returns the first error that is not nil. All its arguments are evaluated, so a step must be harmless after the
// failure of an earlier one. That holds for writes, because the batch of a failed call is undone or never committed.
func FirstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// Refused returns err, or else the refusal as a reply. One of them must not be nil.
func Refused(refusal *resp.Value, err error) (resp.Value, error) {
	if err != nil {
		return resp.Value{}, err
	}
	return *refusal, nil
}

// MaxReplyMemory bounds the memory of a reply such as that of XRANGE or LRANGE. A
// larger reply is refused. XREAD instead ends its reply early, because its caller continues
// after the last entry; the caller of XRANGE takes the reply for complete.
const MaxReplyMemory = 128 << 20

// ErrReplySize ends a reply that takes more than MaxReplyMemory. Its command turns it into a refusal.
var ErrReplySize = errors.New("stream: the reply is too large")

// ValueBytes is the approximate size of a resp.Value without its bytes.
const ValueBytes = 72

// InText returns a client's argument for an error text. It ends at the first zero byte,
// because Redis prints C strings; CR and LF become blanks; and it has at most maxInText
// bytes.
func InText(word []byte) string {
	if i := bytes.IndexByte(word, 0); i >= 0 {
		word = word[:i]
	}
	word = append([]byte(nil), word[:min(len(word), maxInText)]...)
	for i, b := range word {
		if b == '\r' || b == '\n' {
			word[i] = ' '
		}
	}
	return string(word)
}

// maxInText bounds a client's argument in an error text, in bytes.
const maxInText = 1024

// HelpText returns the reply of a HELP subcommand, with an element for each line.
func HelpText(lines ...string) resp.Value {
	elems := make([]resp.Value, len(lines))
	for i, l := range lines {
		elems[i] = resp.Simple(l)
	}
	return resp.Array(elems...)
}
