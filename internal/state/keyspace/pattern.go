package keyspace

import (
	"errors"

	"millrace/internal/lang/glob"
	"millrace/resp"
)

// Match reports whether s matches a pattern of KEYS or SCAN; see [glob.Match].
func Match(pattern, s []byte) bool { return glob.Match(pattern, s) }

// MaxPattern bounds the patterns of SCAN and KEYS, in bytes.
const MaxPattern = 4096

// maxMatchWork bounds the work of a match of one name, which takes some milliseconds. A pattern of 4 KiB on a
// name of 64 KiB could take half a second otherwise.
const maxMatchWork = 1 << 20

var (
	// errMatchWork ends a command whose pattern takes more work than maxMatchWork; see RefuseHeavyPattern.
	errMatchWork    = errors.New("stream: the pattern takes too much work")
	errHeavyPattern = resp.Err("ERR the pattern takes too much work on a long name; use a shorter one")
)

// RefuseHeavyPattern returns what a command has answered, or a refusal if err is errMatchWork.
func RefuseHeavyPattern(v resp.Value, err error) (resp.Value, error) {
	if errors.Is(err, errMatchWork) {
		return errHeavyPattern, nil
	}
	return v, err
}

// Match is glob.MatchWithin, and takes units for the work. It ends when the budget does.
func (tx *Tx) Match(pattern, s []byte) (ok bool, work int, err error) {
	most, tooMuch := maxMatchWork, errMatchWork
	if left := tx.Budget - tx.Spent; left < most/matchUnit {
		most, tooMuch = max(left, 0)*matchUnit, ErrOverspent
	}
	if ok, work = glob.MatchWithin(pattern, s, most); work > most {
		return false, work, FirstError(tx.StepUnanswered(most/matchUnit), tooMuch)
	}
	return ok, work, tx.Step(work / matchUnit)
}
