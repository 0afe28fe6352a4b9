package rdb

import "encoding/binary"

const (
	checksumBytes = 8
	// checkStep is the least number of bytes between two reports of CheckFile.
	checkStep = 1 << 20
)

// Checked is the part of a file that CheckFile has read. The zero value is none.
type Checked struct {
	Place
	Sum uint64 `json:"sum"` // of the bytes before Place
}

// CheckFile reads a file to its end, and returns an error if it is damaged. One inconsistent value is no error.
// It calls progress between keys, and ends with an error of that.
// An interrupted check goes on if from is the last value that progress has got.
func CheckFile(file []byte, from Checked, progress func(Checked) error) error {
	at := from
	rest, err := ReadFile(file, from.Place, func(k *Key) error {
		if k.End.Offset-at.Offset < checkStep {
			return nil
		}
		at = Checked{k.End, extendChecksum(at.Sum, file[at.Offset:k.End.Offset])}
		return progress(at)
	})
	if err != nil || openFile(file).version < checksumVersion {
		return err
	}
	end := len(file) - len(rest) - checksumBytes
	// With "rdbchecksum no", Redis writes a zero.
	if sum := binary.LittleEndian.Uint64(file[end:]); sum != 0 && sum != extendChecksum(at.Sum, file[at.Offset:end]) {
		return badFormat("the checksum of the file is wrong")
	}
	return nil
}
