package migrate

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// The kinds of files that an import reads.
const (
	KindRDB   = "rdb"
	KindAOF   = "aof"
	KindLines = "jsonl"
)

// KindOf tells the kind of a file or a directory by its content. All that Redis has not written is KindLines, whose
// reader names the fault of any other text.
func KindOf(path string) (string, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if manifests, _ := fs.Glob(os.DirFS(path), "*.manifest"); manifests == nil { // the pattern is valid
			return "", fmt.Errorf("%s is a directory without append-only files: name a file in it, or write dir:%[1]s for the data of a stopped node of level 1", path)
		}
		return KindAOF, nil
	}
	f, err := openRegular(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	head, err := io.ReadAll(io.LimitReader(f, 512))
	has := func(prefix string) bool { return bytes.HasPrefix(head, []byte(prefix)) }
	switch {
	case err != nil:
		return "", err
	case has("REDIS0"), has("VALKEY"):
		// The snapshot at the start of an append-only file has one of these remarks, with the value 1.
		if bytes.Contains(head, []byte("aof-base\xc0\x01")) || bytes.Contains(head, []byte("aof-preamble\xc0\x01")) {
			return KindAOF, nil
		}
		return KindRDB, nil
	case has("*") && bytes.Contains(head, []byte("\r\n$")), has("#TS:"):
		return KindAOF, nil
	case has("\x1f\x8b"), has("\x28\xb5\x2f\xfd"), has("PK\x03\x04"), has("\xfd7zXZ"), has("BZh"):
		return "", fmt.Errorf("%s is compressed: unpack it first", path)
	}
	return KindLines, nil
}

// IsExport reports whether a file begins with a line of an export.
func IsExport(path string) bool {
	f, err := openRegular(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = newRecordReader(f).next()
	return err == nil
}

// openRegular opens a file that can be read more than once.
func openRegular(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: an import reads its file twice, so save the data first", path)
	}
	return os.Open(path)
}
