package migrate

import (
	"io"
	"strings"

	"millrace/stream/rdb"
)

// flush is a command in append-only files that deletes all keys of a database. An import begins after the last one, so
// it need not delete keys, and leaves those alone that the cluster had before. The zero value is the start of the files.
type flush struct {
	file int   // index
	end  int   // the offset after the command in that file
	at   place // after the command
}

// lastFlush finds the last flush of a database. It stops at the first fault of a file, which the import then meets and reports.
func lastFlush(files []string, database uint64) (last flush) {
	for i, file := range files {
		if strings.HasSuffix(file, ".base.rdb") { // it has no commands, and may be large
			continue
		}
		err := mapped(file, func(b []byte) error {
			return eachCommand(b, func(words []string, at place) {
				if at.flushes(words, database) {
					last = flush{file: i, end: int(at.Offset), at: at}
				}
			})
		})
		if err != nil {
			break
		}
	}
	return last
}

// eachCommand calls visit with each command of an append-only file, and the place after it.
func eachCommand(file []byte, visit func(words []string, at place)) (err error) {
	rest := file
	if !onlyCommands(file) {
		if rest, err = rdb.ReadFile(file, rdb.Place{}, func(*rdb.Key) error { return nil }); err != nil {
			return err
		}
	}
	for at := (place{}); len(rest) > 0; {
		words, size, err := nextCommand(rest)
		switch {
		case err != nil:
			return err
		case size == 0:
			return io.ErrUnexpectedEOF
		}
		if rest = rest[size:]; len(words) == 0 {
			continue
		}
		if err := at.track(words); err != nil {
			return err
		}
		at.Offset = int64(len(file) - len(rest))
		visit(words, at)
	}
	return nil
}
