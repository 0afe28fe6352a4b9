package fault

import (
	"bytes"
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// syncedEnd returns the newest segment of the log in a data directory, and the end of its last receipt.
// The end is 0 if nothing was written to the segment yet.
func syncedEnd(dir string) (path string, end int64, err error) {
	all, err := filepath.Glob(filepath.Join(dir, "raftlog", "*.seg"))
	for _, p := range all {
		if path == "" || segmentNumber(p) > segmentNumber(path) {
			path = p
		}
	}
	if err != nil || path == "" {
		return "", 0, err
	}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) { // a running node has just recycled it
		return "", 0, nil
	}
	if err != nil || !written(path, b) {
		return path, 0, err
	}
	return path, int64(bytes.LastIndex(b, b[saltAt:serialAt]) - saltAt + receiptLen), nil
}

// cutTail takes a random part off the end of the log in a data directory, and returns its bytes. Small and large
// parts are equally likely. The file becomes shorter, as after fsck, or ends in zeros, as after a flush that was not done.
func cutTail(dir string, rng *rand.Rand) (lost int64, err error) {
	path, end, err := syncedEnd(dir)
	if err != nil || end == 0 {
		return 0, err
	}
	size, err := wholeFile(path)
	if err != nil {
		return 0, err
	}
	const least = 4 * receiptLen // less would often take no record
	lost = min(end, int64(least*math.Pow(mostLost/least, rng.Float64())))
	if err := os.Truncate(path, end-lost); err != nil || rng.IntN(2) == 0 {
		return lost, err
	}
	return lost, os.Truncate(path, size)
}

// logMark is how far a log had come at some moment.
type logMark struct {
	segment string // the path of the newest one; empty: there was none
	end     int64
	witness []byte
}

// markLog returns the present mark of the log in a data directory. Its node may run.
func markLog(dir string) (m logMark, err error) {
	if m.witness, err = os.ReadFile(filepath.Join(dir, witnessFile)); err != nil {
		return m, err
	}
	m.segment, m.end, err = syncedEnd(dir)
	return m, err
}

// restoreWitness puts the witness of the mark back.
func (m logMark) restoreWitness(dir string) error {
	return os.WriteFile(filepath.Join(dir, witnessFile), m.witness, 0o600)
}

// cutBack takes away what was appended to the segment of the mark since.
func (m logMark) cutBack() error {
	if err := os.Truncate(m.segment, m.end); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
