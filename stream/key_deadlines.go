package stream

import (
	"fmt"
	"math"

	"millrace/command"
	"millrace/kv"
	"millrace/resp"
)

// A name may have a deadline. The deadline is in the head, and in a system key that orders
// all deadlines of the section (drawn in core_keylayout.go). From the deadline on, every command treats
// the name as missing: a write that meets it removes it, a read ignores it. Names that no
// command touches are removed by _EXPIRE. The shard's leader proposes it when Due says so,
// because a replica must not remove anything by its own clock.

// The bounds of one _EXPIRE: it ends after so many names, or once it has deleted about so
// many keys. The next _EXPIRE continues.
const (
	expireMaxNames = 200
	expireMaxKeys  = 4096
)

// setDeadline sets the deadline of h to atMS, which is in the future, or removes the
// deadline when atMS is zero. Only setDeadline and remove change a deadline.
func (tx *Tx) setDeadline(h *Head, atMS int64) error {
	if atMS == h.ExpireAtMS {
		return nil
	}
	if err := tx.dropDeadline(h); err != nil || atMS == 0 {
		return err
	}
	h.ExpireAtMS = atMS
	tx.dirty(h)
	return tx.enter(kv.SystemExpiry, h.Name, atMS)
}

// dropDeadline removes the deadline of h, if it has one.
func (tx *Tx) dropDeadline(h *Head) error {
	if h.ExpireAtMS == 0 {
		return nil
	}
	atMS := h.ExpireAtMS
	h.ExpireAtMS = 0
	tx.dirty(h)
	return tx.strike(kv.SystemExpiry, h.Name, atMS)
}

// Due returns the command that the shard's leader should propose at nowMS. When there is
// nothing to propose, argv is nil and againMS is the earliest time at which there may be, or zero
// when there is none. The leader asks again then, and after each applied record.
func (s *State) Due(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	sys, err := loadSystem(v, s.firstSlot)
	if err != nil {
		return nil, 0, err
	}
	expire, work := sys.deadlines.due(nowMS), sys.agenda.due(nowMS) || sys.walk != 0
	switch {
	case expire && !(work && sys.agenda.firstMS < sys.deadlines.firstMS):
		return [][]byte{[]byte("_EXPIRE")}, 0, nil
	case work:
		return [][]byte{[]byte("_DUE")}, 0, nil
	case sys.cleanups > 0:
		return [][]byte{[]byte("_CLEANUP")}, 0, nil
	}
	next := sys.deadlines
	next.merge(&sys.agenda)
	return nil, next.firstMS, nil
}

// Next returns a time before which time alone changes nothing, or zero if it never does. The goroutine that owns s calls it.
func (s *State) Next() int64 {
	if s.sys == nil {
		return 0
	}
	next := s.sys.deadlines
	next.merge(&s.sys.agenda)
	return next.firstMS
}

// _EXPIRE: removes names whose deadlines have passed, section by section, the earliest of each first, and
// answers their number.
var expireCmd = Command{
	Command: command.Command{
		Name: "_expire", Arity: 1, Flags: command.Write | command.Internal, Group: "generic",
		Summary: "Removes names whose deadlines have passed.",
	},
	Work: Work{Fixed: 2*(expireMaxKeys+pointDeleteMax) + 10*expireMaxNames},
	Run:  runExpireDue,
}

func runExpireDue(tx *Tx, _ [][]byte) (resp.Value, error) {
	if !tx.state.sys.deadlines.due(tx.NowMS) {
		return resp.Int(0), nil
	}
	names, keys := 0, uint64(0) // about the number of deleted keys
	full := func() bool { return names == expireMaxNames || keys >= expireMaxKeys }
	err := tx.eachDue(kv.SystemExpiry, full, func(name []byte, atMS int64) error {
		h, err := tx.loadHead(name)
		if err == nil && (h == nil || h.ExpireAtMS != atMS) {
			err = fmt.Errorf("stream: the deadline %d of %q is of no name", atMS, name)
		}
		if err != nil {
			return err
		}
		names++
		if !h.large() {
			keys += h.keyCount()
		}
		return tx.remove(h)
	})
	return resp.Int(int64(names)), err
}

// deadlineArg is a time to live among the words of SET, GETEX, SETEX and PSETEX.
type deadlineArg struct {
	command  string // for the error text
	text     []byte // nil: none was given
	seconds  bool   // otherwise milliseconds
	relative bool   // to now; otherwise to the Unix epoch
}

// at returns the deadline in milliseconds since the Unix epoch, or zero when none was
// given. The rule is Redis's: getExpireMillisecondsOrReply in redis src/t_string.c. A
// command's Check, which has no clock, passes zero for nowMS: then at refuses only times
// that are wrong at any time.
func (a *deadlineArg) at(nowMS int64) (int64, *resp.Value) {
	if a.text == nil {
		return 0, nil
	}
	n, ok := command.ParseInt(a.text)
	switch {
	case !ok:
		return 0, &command.ErrNotInteger
	case n <= 0 || a.seconds && n > math.MaxInt64/1000:
		return 0, badExpireTime(a.command)
	}
	if a.seconds {
		n *= 1000
	}
	if a.relative {
		if n > math.MaxInt64-nowMS {
			return 0, badExpireTime(a.command)
		}
		n += nowMS
	}
	return n, nil
}

func badExpireTime(command string) *resp.Value {
	e := resp.Err("ERR invalid expire time in '" + command + "' command")
	return &e
}
