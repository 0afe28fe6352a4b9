package collection

import (
	"bytes"
	"math"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]: some fields of the hash at key with
// their values, and the cursor to continue with, 0 at the end. A small hash is answered as a whole.
var hscan = keyspace.Command{
	Name: "hscan", Arity: -3, Flags: command.ReadOnly,
	Usage:      "key cursor:int [MATCH pattern:pattern] [COUNT count:int] [NOVALUES]",
	Tips:       []string{"nondeterministic_output"},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "hash", "slow"},
	Since:      "2.8.0", Group: "hash",
	Summary:    "Walks over the fields of a hash in steps.",
	Complexity: "O(1) for a step, O(N) for a whole walk over N fields.",
	Check:      checkCursor,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return scanElements(tx, argv, keyspace.TypeHash)
	},
}

// SSCAN key cursor [MATCH pattern] [COUNT count]: some members of the set at key, and the cursor to
// continue with, 0 at the end. A small set is answered as a whole.
var sscan = keyspace.Command{
	Name: "sscan", Arity: -3, Flags: command.ReadOnly, Level: level.Sets,
	Usage:      "key cursor:int [MATCH pattern:pattern] [COUNT count:int]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "set", "slow"},
	Since:      "2.8.0", Group: "set",
	Summary:    "Walks over the members of a set in steps.",
	Complexity: "O(1) for a step, O(N) for a whole walk over N members.",
	Tips:       []string{"nondeterministic_output"},
	Check:      checkCursor,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return scanElements(tx, argv, keyspace.TypeSet)
	},
}

// ZSCAN key cursor [MATCH pattern] [COUNT count]: some members of the sorted set at key with their
// scores, and the cursor to continue with, 0 at the end. A small sorted set is answered as a whole.
var zscan = keyspace.Command{
	Name: "zscan", Arity: -3, Flags: command.ReadOnly,
	Usage:      "key cursor:int [MATCH pattern:pattern] [COUNT count:int]",
	Tips:       []string{"nondeterministic_output"},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "2.8.0", Group: "sorted-set",
	Summary:    "Walks over the members of a sorted set in steps.",
	Complexity: "O(1) for a step, O(N) for a whole walk over N members.",
	Check:      checkCursor,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return scanElements(tx, argv, keyspace.TypeZSet)
	},
}

// scanElements runs HSCAN, SSCAN and ZSCAN. Redis answers a listpack as a whole; otherwise the
// scan is one in the order of hashes.
func scanElements(tx *keyspace.Tx, argv [][]byte, t keyspace.Type) (resp.Value, error) {
	if refusal := checkCursor(argv); refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], t)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if m == nil {
		return resp.Array(resp.BulkString("0"), resp.Array()), nil
	}
	a, refusal := parseElementScan(argv, t)
	if refusal != nil {
		return *refusal, nil
	}
	r := tx.NewArrayReply()
	next := uint64(0)
	if m.large {
		next, refusal, err = scanStep(tx, m, &a, &r)
	} else {
		refusal, err = inOrder(tx, m, func(name, record []byte) (bool, error) { return true, scanned(&r, &a, m, name, record) })
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Array(resp.BulkString(strconv.FormatUint(next, 10)), resp.Array(r.Out...)), nil
}

// scanStep answers the elements of one step of a scan, and returns the cursor of the next
// step, 0 at the end.
func scanStep(tx *keyspace.Tx, m *meta, a *elementScan, r *keyspace.ArrayReply) (next uint64, refusal *resp.Value, err error) {
	looked, last := int64(0), uint64(0)
	err = eachElement(tx, m, uint64(a.From), func(hash uint64, stored storedName, record []byte) (bool, error) {
		// The elements of one hash are answered together: a cursor cannot tell them apart.
		if (looked >= a.Count || r.Size >= keyspace.MaxScanWork) && hash != last {
			next = hash
			return false, nil
		}
		if !tx.Walk() {
			refusal = longWalk(tx, m)
			return false, nil
		}
		looked, last = looked+1, hash
		name, err := stored.load(tx, m)
		if err != nil {
			return false, err
		}
		if isLong(name) { // it was read, even if the pattern rejects its first byte
			r.Size += len(name)
		}
		return true, scanned(r, a, m, name, record)
	})
	return next, refusal, err
}

// scanned adds an element to the reply of a scan, if it matches.
func scanned(r *keyspace.ArrayReply, a *elementScan, m *meta, name, record []byte) error {
	if a.Pattern != nil {
		ok, cost, err := r.Tx.Match(a.Pattern, name)
		r.Size += cost
		if err != nil || !ok {
			return err
		}
	}
	field := resp.Bulk(bytes.Clone(name))
	if m.Type != keyspace.TypeZSet {
		_, value, err := decodeField(record)
		if a.noValues || m.Type == keyspace.TypeSet {
			r.Add(field)
		} else {
			r.Add(field, resp.Bulk(bytes.Clone(value)))
		}
		return err
	}
	score, err := decodeScore(record)
	r.Add(field, resp.Bulk(scanScore(m, score)))
	return err
}

// elementScan holds the arguments of HSCAN, SSCAN or ZSCAN.
type elementScan struct {
	keyspace.ScanArgs
	noValues bool
}

// parseElementScan reads the arguments of HSCAN, SSCAN and ZSCAN.
func parseElementScan(argv [][]byte, t keyspace.Type) (a elementScan, refusal *resp.Value) {
	args := [][]byte{argv[0], argv[2]}
	// The first fault counts, and args has the options before the one at hand.
	fault := func(here *resp.Value) (elementScan, *resp.Value) {
		if _, earlier := keyspace.ParseScan(args); earlier != nil {
			return a, earlier
		}
		return a, here
	}
	for i := 3; i < len(argv); i++ {
		switch {
		case command.IsWord(argv[i], "NOVALUES") && t == keyspace.TypeHash:
			a.noValues = true
		case command.IsWord(argv[i], "NOVALUES"):
			return fault(&errNoValues)
		case command.IsWord(argv[i], "TYPE") || i+1 == len(argv):
			return fault(&command.ErrSyntax)
		default:
			args = append(args, argv[i], argv[i+1])
			i++
		}
	}
	a.ScanArgs, refusal = keyspace.ParseScan(args)
	return a, refusal
}

var errNoValues = resp.Err("ERR NOVALUES option can only be used in HSCAN")

// checkCursor refuses the cursor of HSCAN, SSCAN and ZSCAN if it is none; Redis looks at the
// options only once the key was found to hold the right type.
func checkCursor(argv [][]byte) *resp.Value {
	_, refusal := keyspace.ParseScan([][]byte{argv[0], argv[2]})
	return refusal
}

// scanScore returns a score as ZSCAN answers it. Redis prints it with another function when
// the sorted set is no listpack: with 17 digits, needed or not.
func scanScore(m *meta, score float64) []byte {
	if !m.large || math.IsInf(score, 0) {
		return resp.AppendDouble(nil, score)
	}
	return appendG17(nil, score)
}

// appendG17 appends score as C's %.17g does: up to 17 digits, without zeros at their end.
func appendG17(dst []byte, score float64) []byte {
	if score == 0 {
		return append(dst, '0')
	}
	text := strconv.FormatFloat(score, 'e', 16, 64)
	mantissa, exponent, _ := bytes.Cut([]byte(text), []byte("e"))
	exp, _ := strconv.Atoi(string(exponent))
	if exp < -4 || exp >= 17 {
		mantissa = bytes.TrimRight(bytes.TrimRight(mantissa, "0"), ".")
		return append(append(append(dst, mantissa...), 'e'), exponent...)
	}
	plain := strconv.AppendFloat(nil, score, 'f', 16-exp, 64)
	if bytes.IndexByte(plain, '.') >= 0 {
		plain = bytes.TrimRight(bytes.TrimRight(plain, "0"), ".")
	}
	return append(dst, plain...)
}
