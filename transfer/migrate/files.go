package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Files imports an RDB file, an append-only file, or the directory with the append-only files of Redis 7. No server may be writing them.
func (im *Import) Files(path string, appendOnly bool) error {
	if im.AllDatabases {
		used, err := surveyFiles(path)
		if err != nil {
			return err
		}
		return im.eachUsed(used, true, func(db *Import) error { return db.Files(path, appendOnly) })
	}
	files, err := filesOf(path)
	if err != nil {
		return err
	}
	if err := im.checkEmpty(); err != nil {
		return err
	}
	if !appendOnly {
		return im.readFiles(files)
	}
	im.replay = &replay{}
	if im.Replace {
		im.replay.used = make(map[xxh3.Uint128]bool)
	}
	if im.DryRun {
		return im.readFiles(files)
	}
	return cmp.Or(im.readFiles(files), im.restoreDeadlines(), im.recountAges(), im.forgetPositions()) // all of them, also after an error
}

// readFiles imports files in their order. Append-only files count only from their last flush on.
func (im *Import) readFiles(files []string) error {
	var flushed flush
	if im.replay != nil {
		flushed = lastFlush(files, im.database)
	}
	var at place
	for _, file := range files[flushed.file:] {
		at.Database = 0 // Redis reads each file as a new client
		err := mapped(file, func(b []byte) error {
			if flushed.end == 0 {
				return im.readFile(b, &at)
			}
			im.Log.Info("the import begins after the last FLUSHALL or FLUSHDB", "file", file, "offset", flushed.end)
			at, b, flushed.end = flushed.at, b[flushed.end:], 0
			return im.applyAll(b, &at)
		})
		if errors.Is(err, rdb.ErrUnknown) {
			return fmt.Errorf("%s cannot be read to its end: %w; unless it is damaged, load it into a server that knows its format, and import from there", file, err)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	if at.inMulti {
		return errors.New("the file ends within a transaction, of which a part is applied: redis-check-aof --fix cuts that off")
	}
	return nil
}

// readFile imports a snapshot, commands, or the one after the other.
func (im *Import) readFile(b []byte, at *place) (err error) {
	if im.replay == nil || !onlyCommands(b) {
		if b, err = im.loadSnapshot(b, checkpoint{}, nil); err != nil {
			return err
		}
	}
	return im.applyAll(b, at)
}

// onlyCommands reports whether an append-only file begins without a snapshot.
func onlyCommands(file []byte) bool { return len(file) == 0 || file[0] == '*' || file[0] == '#' }

// applyAll applies the commands of a file.
func (im *Import) applyAll(b []byte, at *place) error {
	for len(b) > 0 {
		im.Progress("%s of commands are left", admin.Size(uint64(len(b))))
		n, err := im.apply(b, at)
		if err != nil {
			return err
		}
		if n == 0 {
			return errors.New("it ends within a command: redis-check-aof --fix cuts that off")
		}
		b = b[n:]
	}
	return nil
}

// filesOf returns path, or the base and the increments that the manifest in this directory names.
func filesOf(path string) (files []string, err error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	manifests, _ := fs.Glob(os.DirFS(path), "*.manifest") // the pattern is valid
	if len(manifests) != 1 {
		return nil, fmt.Errorf("%s has %d manifests of append-only files instead of one", path, len(manifests))
	}
	b, err := os.ReadFile(filepath.Join(path, manifests[0]))
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(b) { // file NAME seq N type b|h|i, where h is history
		words, _ := resp.SplitInline(bytes.TrimSpace(line))
		if len(words) >= 6 && string(words[0]) == "file" && string(words[5]) != "h" {
			files = append(files, filepath.Join(path, string(words[1])))
		}
	}
	if files == nil {
		return nil, fmt.Errorf("%s names no files", manifests[0])
	}
	return files, nil
}

// mapped calls use with a file that is mapped into memory, so that it may be larger than that.
func mapped(path string, use func([]byte) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	switch {
	case err != nil:
		return err
	case size == 0:
		return use(nil)
	}
	b, err := syscall.Mmap(int(f.Fd()), 0, int(size), syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return err
	}
	return cmp.Or(use(b), syscall.Munmap(b))
}

// replay has the rules that only an append-only file needs. The methods of a nil replay change nothing.
type replay struct {
	// used has hashes of the keys that the file has named so far. It is nil if the target was empty.
	used map[xxh3.Uint128]bool
	// foreseen has hashes of the keys that a dry run has counted.
	foreseen sync.Map
}

// firstUse notes a key, and reports whether the target may still have its value from before the import.
// Only the goroutine that reads the file calls it.
func (r *replay) firstUse(key string) bool {
	if r == nil || r.used == nil {
		return false
	}
	hash := xxh3.HashString128(key)
	first := !r.used[hash]
	r.used[hash] = true
	return first
}

// mayHaveFilled reports whether the file may have written a key of the target.
func (r *replay) mayHaveFilled(key string) bool {
	return r == nil || r.used == nil || r.used[xxh3.HashString128(key)]
}

// postponeMS is added to all deadlines during a replay, because a later command may lift a deadline that has passed by now.
const postponeMS = 1 << 52

// postponed returns a deadline as it is set during the import. Zero means none.
func (r *replay) postponed(atMS int64) int64 {
	if r != nil && 0 < atMS && atMS < postponeMS {
		return atMS + postponeMS
	}
	return atMS
}

// postpone changes the deadline in a command.
func (r *replay) postpone(words []string) {
	if r == nil {
		return
	}
	if i := deadlineIndex(words); i < len(words) {
		atMS, _ := strconv.ParseInt(words[i], 10, 64) // Redis has accepted it
		words[i] = fmt.Sprint(r.postponed(atMS))
	}
}

// deadlineIndex returns the index of the deadline in a command of an append-only file, or len(words) if it has none.
func deadlineIndex(words []string) int {
	const firstOption = 3
	option := func(name string) int {
		return slices.IndexFunc(words[min(firstOption, len(words)):], func(w string) bool { return strings.EqualFold(w, name) })
	}
	switch name := strings.ToUpper(words[0]); {
	case name == "PEXPIREAT", name == "RESTORE" && option("ABSTTL") >= 0:
		return 2
	case name == "SET" && option("PXAT") >= 0:
		return firstOption + option("PXAT") + 1
	}
	return len(words)
}

// restoreDeadlines takes all postponements back.
func (im *Import) restoreDeadlines() error {
	return im.eachTargetKey(func(key string) error {
		at, err := im.target.do("PEXPIRETIME", key)
		if at.Int/postponeMS == 1 {
			_, err = im.target.do("PEXPIREAT", key, fmt.Sprint(at.Int-postponeMS))
		}
		return err
	})
}
