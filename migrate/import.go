package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// Options say how data is imported.
type Options struct {
	Target Server
	Match  Pattern
	// Replace accepts that the target has keys that match. Those that the source has too are overwritten.
	Replace bool
	// Strict ends the import at the first thing that Millrace cannot take. Otherwise such things are counted.
	Strict   bool
	Progress func(format string, args ...any)
	Log      *slog.Logger
}

// LeftOut begins the kind of each Count of things that did not arrive.
const LeftOut = "left out: "

// Import is one import. Its Tally counts the keys and commands, and the things that were left out.
type Import struct {
	Tally
	Options
	target  *pool
	id      string // in the names of the keys with positions
	replays bool   // an append-only file; see postponeMS
}

// NewImport returns an Import whose connections end with ctx.
func NewImport(ctx context.Context, o Options) *Import {
	return &Import{Options: o, target: newPool(ctx, o.Target), id: strconv.FormatInt(time.Now().UnixNano(), 36)}
}

// leaveOut counts a thing that Millrace cannot take, or returns an error if the import is strict.
func (im *Import) leaveOut(kind, key string) error {
	if im.Strict {
		return fmt.Errorf("the key %v cannot be imported: %s", admin.Text(key), kind)
	}
	im.Add(LeftOut+kind, key)
	return nil
}

// checkEmpty keeps an import from overwriting data by mistake.
func (im *Import) checkEmpty() error {
	if im.Replace {
		return nil
	}
	return im.target.eachKey(im.Match, func(key string) error {
		return fmt.Errorf("the cluster has keys already, such as %v: --match chooses others, and --replace overwrites them", admin.Text(key))
	})
}

// Files imports an RDB file, an append-only file, or the directory with the append-only files of Redis 7. No server may be writing them.
func (im *Import) Files(path string, appendOnly bool) error {
	im.replays = appendOnly
	files, err := filesOf(path)
	if err == nil {
		err = im.checkEmpty()
	}
	var at place
	for i := 0; err == nil && i < len(files); i++ {
		if err = mapped(files[i], func(b []byte) error { return im.file(b, &at) }); err != nil {
			err = fmt.Errorf("%s: %w", files[i], err)
		}
	}
	if at.inMulti {
		err = cmp.Or(err, errors.New("the file ends within a transaction, of which a part is applied: redis-check-aof --fix cuts that off"))
	}
	if appendOnly {
		err = cmp.Or(err, im.forgetPositions(), im.restoreDeadlines())
	}
	return err
}

// file imports a snapshot, commands, or the one after the other.
func (im *Import) file(b []byte, at *place) (err error) {
	if !im.replays || len(b) > 0 && b[0] != '*' && b[0] != '#' {
		b, err = im.loadSnapshot(b)
	}
	for n := 0; err == nil && len(b) > 0; b = b[n:] {
		im.Progress("%s of commands are left", admin.Size(uint64(len(b))))
		if n, err = im.apply(b, at); n == 0 && err == nil {
			return errors.New("it ends within a command: redis-check-aof --fix cuts that off")
		}
	}
	return err
}

// filesOf returns path, or the base and the increments that the manifest in this directory names.
func filesOf(path string) (files []string, err error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	manifests, _ := fs.Glob(os.DirFS(path), "*.manifest")
	if len(manifests) != 1 {
		return nil, fmt.Errorf("%s has %d manifests of append-only files instead of one", path, len(manifests))
	}
	b, err := os.ReadFile(filepath.Join(path, manifests[0]))
	for line := range bytes.Lines(b) { // file NAME seq N type b|h|i
		if w, _ := resp.SplitInline(bytes.TrimSpace(line)); len(w) >= 6 && string(w[0]) == "file" && string(w[5]) != "h" {
			files = append(files, filepath.Join(path, string(w[1])))
		}
	}
	if files == nil {
		return nil, cmp.Or(err, fmt.Errorf("%s names no files", manifests[0]))
	}
	return files, err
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

// Scan imports from a server that refuses replicas, with SCAN and DUMP. Writes during it may be missed.
func (im *Import) Scan(source Server) error {
	if err := im.checkEmpty(); err != nil {
		return err
	}
	from := newPool(im.target.ctx, source)
	info, _ := from.do("INFO", "keyspace") // a managed server may refuse it
	for line := range bytes.Lines(info.Str) {
		if db, _, ok := bytes.Cut(line, []byte(":")); ok && string(db) != "db0" {
			if err := im.leaveOut("other databases than 0", string(db)); err != nil {
				return err
			}
		}
	}
	return from.eachKey(im.Match, func(key string) error { return im.copyKey(from, key) })
}

// copyKey copies a key as it is now.
func (im *Import) copyKey(from *pool, key string) error {
	payload, err := from.do("DUMP", key)
	ttl, err2 := from.do("PTTL", key)
	if err = cmp.Or(err, err2); err != nil || payload.IsNull() || ttl.Int == -2 {
		return err
	}
	k, err := rdb.ReadPayload([]byte(key), payload.Str)
	if err != nil {
		return fmt.Errorf("key %v: %w", admin.Text(key), err)
	}
	if ttl.Int >= 0 {
		k.ExpireAtMS = time.Now().UnixMilli() + ttl.Int
	}
	return im.load(k)
}
