package str

import (
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/hll"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// PFADD key [element …]: adds elements to the HyperLogLog in the string at key. It answers 1 if it has created or changed the string.
var pfadd = keyspace.Command{
	Name: "pfadd", Arity: -2, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.HyperLogLog,
	Usage:      "key [element...]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "hyperloglog", "fast"},
	Since:      "2.8.9", Group: "hyperloglog",
	Summary:    "Notes elements in a string that estimates how many different ones it has seen.",
	Complexity: "O(N) for N elements. The string of up to 12 KiB is written as a whole if it changes.",
	Work:       keyspace.ValueWork,
	Run:        runPFAdd,
}

// PFCOUNT key [key …]: the estimated number of elements in the union of HyperLogLogs. With one key, it also stores that number
// in the string, where GET shows it. That makes it a write to the shard, although clients know it as a read.
var pfcount = keyspace.Command{
	Name: "pfcount", Arity: -2, Flags: command.Write | command.ReadOnly, Level: level.HyperLogLog,
	Usage:      "key...",
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RW access"},
	Categories: []string{"read", "hyperloglog", "slow"},
	Since:      "2.8.9", Group: "hyperloglog",
	Summary:    "Estimates how many different elements some HyperLogLogs have seen together.",
	Complexity: "O(N) for N keys.",
	Check:      checkSketchKeys,
	Work:       unionWork,
	Run:        runPFCount,
}

// PFMERGE destkey [sourcekey …]: adds the elements of the sources to the HyperLogLog at destkey, which keeps its deadline.
var pfmerge = keyspace.Command{
	Name: "pfmerge", Arity: -2, Flags: command.Write | command.DenyOOM, Level: level.HyperLogLog,
	Usage:      "destkey:key [sourcekey:key...]",
	Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RW access insert; RO access"},
	Categories: []string{"write", "hyperloglog", "slow"},
	Since:      "2.8.9", Group: "hyperloglog",
	Summary:    "Adds to one HyperLogLog all that some others have seen.",
	Complexity: "O(N) for N keys.",
	Check:      checkSketchKeys,
	Work:       unionWork,
	Run:        runPFMerge,
}

var (
	errNotSketch     = resp.Err("WRONGTYPE Key is not a valid HyperLogLog string value.")
	errCorruptSketch = resp.Err("INVALIDOBJ Corrupted HLL object detected")
	errManySketches  = resp.Err(fmt.Sprintf("ERR the command names more than %d keys; merge them in parts", maxSketches))
)

// The work on sketches that costs one unit of the budget.
const (
	passedUnit = 512 // registers or runs; see hll.Sketch.Passed
	// estimateCost is the number of units for counting a union.
	estimateCost = 16
)

// maxSketches bounds the keys of PFCOUNT and PFMERGE. Both hold up their shard, and so many dense sketches take about 50 ms.
const maxSketches = 1000

// unionWork counts the registers of a dense sketch for each key, in addition to its look-up.
var unionWork = keyspace.Work{Fixed: keyspace.ElementsWork.Fixed + estimateCost, Word: keyspace.ElementsWork.Word + 16384/passedUnit}

func checkSketchKeys(argv [][]byte) *resp.Value {
	if len(argv)-1 > maxSketches {
		return &errManySketches
	}
	return nil
}

// lookupSketch returns the HyperLogLog at key and its metadata. If there is no such key, it returns a new sketch and nil.
func lookupSketch(tx *keyspace.Tx, key []byte) (s *hll.Sketch, k *keyspace.Key, refusal *resp.Value, err error) {
	v, k, refusal, err := lookup(tx, key)
	if err != nil || refusal != nil {
		return nil, nil, refusal, err
	}
	if k == nil {
		return hll.New(), nil, nil, nil
	}
	s, err = hll.Open(v.Str)
	if errors.Is(err, hll.ErrNotHLL) {
		return nil, nil, &errNotSketch, nil
	}
	return s, k, nil, err
}

// settle pays for the work on a sketch. outcome is the error of that work, and a corrupt sketch is a refusal.
func settle(tx *keyspace.Tx, s *hll.Sketch, outcome error) (refusal *resp.Value, err error) {
	if err := tx.Step(s.Passed() / passedUnit); err != nil {
		return nil, err
	}
	if errors.Is(outcome, hll.ErrCorrupt) {
		return &errCorruptSketch, nil
	}
	return nil, outcome
}

func runPFAdd(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	s, k, refusal, err := lookupSketch(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	hashed := 0
	for _, element := range argv[2:] {
		hashed += len(element)
	}
	if err := tx.StepRead(hashed); err != nil {
		return resp.Value{}, err
	}
	changed, err := s.Add(argv[2:])
	if refusal, err = settle(tx, s, err); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if k != nil && !changed {
		return resp.Int(0), nil
	}
	return resp.Int(1), overwrite(tx, argv[1], k, s.Bytes())
}

func runPFCount(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if len(argv) > 2 {
		var u hll.Union
		if refusal, err := addSketches(tx, &u, argv[1:]); err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		return resp.Int(u.Count()), tx.Step(estimateCost)
	}
	s, k, refusal, err := lookupSketch(tx, argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if k == nil {
		return resp.Int(0), nil
	}
	n, changed, err := s.Count()
	if refusal, err = settle(tx, s, err); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if changed {
		err = overwrite(tx, argv[1], k, s.Bytes())
	}
	return resp.Int(n), err
}

func runPFMerge(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	var u hll.Union
	if refusal, err := addSketches(tx, &u, argv[1:]); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	s, k, refusal, err := lookupSketch(tx, argv[1])
	if err == nil && refusal == nil {
		refusal, err = settle(tx, s, u.Store(s))
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.OK, overwrite(tx, argv[1], k, s.Bytes())
}

// addSketches adds the HyperLogLogs at keys to u. A missing key adds nothing.
func addSketches(tx *keyspace.Tx, u *hll.Union, keys [][]byte) (refusal *resp.Value, err error) {
	for _, key := range keys {
		s, k, refusal, err := lookupSketch(tx, key)
		if k != nil {
			refusal, err = settle(tx, s, u.Add(s))
		}
		if err != nil || refusal != nil {
			return refusal, err
		}
	}
	return nil, nil
}
