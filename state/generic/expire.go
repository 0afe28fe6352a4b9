package generic

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// EXPIRE key seconds [NX | XX | GT | LT]: sets the deadline of a key to that many seconds
// from now, and answers 1. It answers 0 when there is no such key or the condition does not
// hold. A deadline that has passed removes the key at once.
var expire = expiring(timeForm{seconds: true, relative: true}, command.Command{
	Name: "expire", Usage: "key seconds:int condition:[NX|XX|GT|LT]", Since: "1.0.0",
	Summary: "Lets a key live for so many more seconds.",
})

// PEXPIRE key milliseconds [NX | XX | GT | LT]: does the same as EXPIRE, in milliseconds.
var pexpire = expiring(timeForm{relative: true}, command.Command{
	Name: "pexpire", Usage: "key milliseconds:int condition:[NX|XX|GT|LT]", Since: "2.6.0",
	Summary: "Lets a key live for so many more milliseconds.",
})

// EXPIREAT key unix-seconds [NX | XX | GT | LT]: does the same as EXPIRE, with a time since
// the Unix epoch.
var expireat = expiring(timeForm{seconds: true}, command.Command{
	Name: "expireat", Usage: "key unix-time-seconds:time condition:[NX|XX|GT|LT]", Since: "1.2.0",
	Summary: "Lets a key live until a time, in seconds since the Unix epoch.",
})

// PEXPIREAT key unix-milliseconds [NX | XX | GT | LT]: does the same as EXPIREAT, in
// milliseconds.
var pexpireat = expiring(timeForm{}, command.Command{
	Name: "pexpireat", Usage: "key unix-time-milliseconds:time condition:[NX|XX|GT|LT]", Since: "2.6.0",
	Summary: "Lets a key live until a time, in milliseconds since the Unix epoch.",
})

// timeForm says how an argument gives a time.
type timeForm struct {
	seconds  bool // otherwise milliseconds
	relative bool // from now; otherwise from the Unix epoch
}

// Refusals of the EXPIRE family.
var (
	errExpireNX   = resp.Err("ERR NX and XX, GT or LT options at the same time are not compatible")
	errExpireGTLT = resp.Err("ERR GT and LT options at the same time are not compatible")
)

// expireArgs holds the arguments of a command of the EXPIRE family.
type expireArgs struct {
	nx, xx, gt, lt bool
	ms             int64 // from now, or since the Unix epoch; may be negative
}

// allows reports whether the condition lets the deadline of a key change from oldMS to atMS.
// A zero oldMS means no deadline, which GT and LT treat as later than any time: on a key
// without a deadline, GT never changes anything and LT always does.
func (a *expireArgs) allows(oldMS, atMS int64) bool {
	switch {
	case a.nx && oldMS != 0, a.xx && oldMS == 0:
		return false
	case a.gt && (oldMS == 0 || atMS <= oldMS), a.lt && oldMS != 0 && atMS >= oldMS:
		return false
	}
	return true
}

// expiring returns a command of the EXPIRE family. c gives the parts of its description in
// which the commands differ; form says how its first argument gives the time.
func expiring(form timeForm, c command.Command) keyspace.Command {
	c.Arity, c.Flags = -3, command.Write|command.Fast
	c.History = []string{"7.0.0 Four conditions are new: `GT`, `LT`, `NX`, `XX`."}
	c.Keys = command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"}
	c.Categories = []string{"keyspace", "write", "fast"}
	c.Group, c.Complexity = "generic", "O(1)"
	c.Check = func(argv [][]byte) *resp.Value {
		_, refusal := parseExpire(argv, c.Name, form.seconds)
		return refusal
	}
	run := func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		a, refusal := parseExpire(argv, c.Name, form.seconds)
		if refusal != nil {
			return *refusal, nil
		}
		if form.relative {
			if a.ms > math.MaxInt64-tx.NowMS {
				return *keyspace.BadExpireTime(c.Name), nil
			}
			a.ms += tx.NowMS
		}
		return setExpiry(tx, argv[1], &a)
	}
	return keyspace.Command{Command: c, Work: keyspace.ValueWork, Destroys: keyspace.Always, Run: run}
}

// parseExpire reads the arguments of the command name of the EXPIRE family.
func parseExpire(argv [][]byte, name string, seconds bool) (a expireArgs, refusal *resp.Value) {
	for _, w := range argv[3:] {
		switch {
		case command.IsWord(w, "NX"):
			a.nx = true
		case command.IsWord(w, "XX"):
			a.xx = true
		case command.IsWord(w, "GT"):
			a.gt = true
		case command.IsWord(w, "LT"):
			a.lt = true
		default:
			e := resp.Err("ERR Unsupported option " + keyspace.InText(w))
			return a, &e
		}
	}
	if a.nx && (a.xx || a.gt || a.lt) {
		return a, &errExpireNX
	}
	if a.gt && a.lt {
		return a, &errExpireGTLT
	}
	ms, ok := command.ParseInt(argv[2])
	if !ok {
		return a, &command.ErrNotInteger
	}
	if seconds {
		if ms > math.MaxInt64/1000 || ms < math.MinInt64/1000 {
			return a, keyspace.BadExpireTime(name)
		}
		ms *= 1000
	}
	a.ms = ms
	return a, nil
}

// setExpiry sets the deadline of key to a.ms, if the condition of a allows it.
func setExpiry(tx *keyspace.Tx, key []byte, a *expireArgs) (resp.Value, error) {
	k, err := tx.Key(key)
	switch {
	case err != nil:
		return resp.Value{}, err
	case k == nil || !a.allows(k.ExpireAtMS, a.ms):
		return resp.Int(0), nil
	case a.ms <= tx.NowMS:
		return resp.Int(1), tx.Remove(k)
	}
	tx.Modify(k)
	return resp.Int(1), tx.SetDeadline(k, a.ms)
}

// PERSIST key: removes the deadline of a key. It answers 1 when there was a deadline,
// otherwise 0.
var persist = keyspace.Command{
	Name: "persist", Arity: 2, Flags: command.Write | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"keyspace", "write", "fast"},
	Since:      "2.2.0", Group: "generic",
	Summary:    "Lets a key live for ever again.",
	Complexity: "O(1)",
	Work:       keyspace.ValueWork,
	Run:        runPersist,
}

func runPersist(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	k, err := tx.Key(argv[1])
	if err != nil || k == nil || k.ExpireAtMS == 0 {
		return resp.Int(0), err
	}
	tx.Modify(k)
	return resp.Int(1), tx.SetDeadline(k, 0)
}

// TTL key: answers the time until the deadline of a key, in seconds and rounded. It answers
// -1 when the key has no deadline, and -2 when there is no such key.
var ttl = lifetime(command.Command{
	Name: "ttl", Since: "1.0.0", Tips: ttlTips, History: ttlHistory,
	Summary: "Answers the seconds that a key has left to live.",
}, func(atMS, nowMS int64) int64 { return toSeconds(atMS - nowMS) })

// PTTL key: does the same as TTL, in milliseconds.
var pttl = lifetime(command.Command{
	Name: "pttl", Since: "2.6.0", Tips: ttlTips, History: ttlHistory,
	Summary: "Answers the milliseconds that a key has left to live.",
}, func(atMS, nowMS int64) int64 { return atMS - nowMS })

// EXPIRETIME key: answers the deadline itself, in seconds since the Unix epoch, otherwise
// like TTL.
var expiretime = lifetime(command.Command{
	Name: "expiretime", Since: "7.0.0",
	Summary: "Answers a deadline, in seconds since the Unix epoch.",
}, func(atMS, _ int64) int64 { return toSeconds(atMS) })

// PEXPIRETIME key: does the same as EXPIRETIME, in milliseconds.
var pexpiretime = lifetime(command.Command{
	Name: "pexpiretime", Since: "7.0.0",
	Summary: "Answers a deadline, in milliseconds since the Unix epoch.",
}, func(atMS, _ int64) int64 { return atMS })

// The parts of a description that only TTL and PTTL have. Their answers depend on the clock.
var (
	ttlTips    = []string{"nondeterministic_output"}
	ttlHistory = []string{"2.8.0 A missing key is answered -2."}
)

// toSeconds rounds ms, which must not be negative, half up as Redis does: 1500 is 2.
func toSeconds(ms int64) int64 { return int64((uint64(ms) + 500) / 1000) }

// lifetime returns a command of the TTL family. c gives the parts of its description in which
// the commands differ; show returns the answer for a key with a deadline.
func lifetime(c command.Command, show func(atMS, nowMS int64) int64) keyspace.Command {
	c.Usage, c.Arity, c.Flags = "key", 2, command.ReadOnly|command.Fast
	c.Keys = command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"}
	c.Categories = []string{"keyspace", "read", "fast"}
	c.Group, c.Complexity = "generic", "O(1)"
	run := func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		k, err := tx.Key(argv[1])
		switch {
		case err != nil:
			return resp.Value{}, err
		case k == nil:
			return resp.Int(-2), nil
		case k.ExpireAtMS == 0:
			return resp.Int(-1), nil
		}
		return resp.Int(show(k.ExpireAtMS, tx.NowMS)), nil
	}
	return keyspace.Command{Command: c, Run: run}
}

// The bounds of one _EXPIRE: it ends after so many keys, or once it has deleted about so
// many records. The next _EXPIRE continues.
const (
	expireMaxKeys    = 200
	expireMaxRecords = 4096
)

// _EXPIRE: removes keys whose deadlines have passed, section by section, the earliest of each first, and
// answers their number.
var expireCmd = keyspace.Command{
	Name: "_expire", Arity: 1, Flags: command.Write | command.Internal, Group: "generic",
	Summary: "Removes names whose deadlines have passed.",
	Work:    keyspace.Work{Fixed: 2*(expireMaxRecords+keyspace.PointDeleteMax) + 10*expireMaxKeys},
	Run:     runExpireDue,
}

// restingMS is the time by which the deadline of a key that rests is put off, again and again.
const restingMS = 2000

func runExpireDue(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	if !tx.Store.Sys.Deadlines.Due(tx.NowMS) {
		return resp.Int(0), nil
	}
	keys, records := 0, uint64(0) // records is an estimate
	full := func() bool { return keys == expireMaxKeys || records >= expireMaxRecords }
	err := tx.EachDue(kv.SystemExpiry, full, func(key []byte, atMS int64) error {
		k, err := tx.LoadKey(key)
		if err == nil && (k == nil || k.ExpireAtMS != atMS) {
			err = fmt.Errorf("stream: the deadline %d of %q is of no name", atMS, key)
		}
		if err != nil {
			return err
		}
		keys++
		if !tx.Lapsed(k) {
			return tx.SetDeadline(k, tx.NowMS+restingMS)
		}
		if !k.Large() {
			records += k.Value.RecordCount()
		}
		return tx.Remove(k)
	})
	return resp.Int(int64(keys)), err
}
