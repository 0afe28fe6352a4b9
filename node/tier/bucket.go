package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/objstore"
)

// maxStall is how long a connection to S3 may move no byte. A request that fails is repeated for 30 s.
const maxStall = 20 * time.Second

// store is a mount or an *objstore.Bucket.
type store interface {
	Address() string
	Put(ctx context.Context, name string, content []byte) error
	Write(ctx context.Context, name string, fill func(io.Writer) error) error
	GetRange(ctx context.Context, name string, offset, n int64) (content []byte, size int64, err error)
	List(ctx context.Context, dir string) (map[string]objstore.File, error)
	Walk(ctx context.Context, dir string, visit func(name string, f objstore.File)) error
	Purge(ctx context.Context, name string) error
}

// Bucket holds segments, holds and markers. It is safe for concurrent use.
type Bucket struct {
	store  store
	keys   *keys                  // nil without an identity file
	marker atomic.Pointer[string] // nil until Expect

	puts, putBytes, gets, getBytes, deletes, failures atomic.Uint64
}

// BucketStats counts the operations on segments since Open.
type BucketStats struct {
	Puts, PutBytes uint64 // segments that were written, and their bytes before encryption
	Gets, GetBytes uint64 // ranges that were read
	Deletes        uint64
	Failures       uint64 // writes, reads and deletions that failed after their retries
}

// Object describes a segment in a list.
type Object struct {
	Bytes int64     // with the overhead of encryption
	Time  time.Time // when it was written, by the bucket's clock
}

// Open returns the bucket at an address of [objstore.Open]. It makes no request. identityFile is empty, or names a file with
// identities of age: the first one encrypts, and all decrypt.
func Open(address, identityFile string) (*Bucket, error) {
	dir, s3, err := objstore.Open(address, maxStall)
	b := &Bucket{store: newMount(dir)}
	switch {
	case err != nil:
		return nil, err
	case s3 != nil:
		b.store = s3
	case dir == "":
		return nil, objstore.ErrAddress
	}
	if identityFile != "" {
		if b.keys, err = readKeys(identityFile); err != nil {
			return nil, fmt.Errorf("identity file %s: %w", identityFile, err)
		}
	}
	return b, nil
}

// Address names the bucket for people. It has no secrets.
func (b *Bucket) Address() string { return b.store.Address() }

// Encrypted reports whether Put encrypts.
func (b *Bucket) Encrypted() bool { return b.keys != nil }

// HarmfulRules describes each lifecycle rule that deletes or archives the segments of a cluster, its marker or the holds.
// It returns none for a directory, and none if the bucket does not tell.
func (b *Bucket) HarmfulRules(ctx context.Context, cluster, marker string) []string {
	s3, ok := b.store.(*objstore.Bucket)
	if !ok {
		return nil
	}
	return s3.HarmfulRules(ctx, markersDir+"/"+marker, cluster+"/", holdsDir+"/")
}

// Stats returns the counters.
func (b *Bucket) Stats() BucketStats {
	return BucketStats{
		Puts: b.puts.Load(), PutBytes: b.putBytes.Load(), Gets: b.gets.Load(), GetBytes: b.getBytes.Load(),
		Deletes: b.deletes.Load(), Failures: b.failures.Load(),
	}
}

// count adds one to done if err is nil, or else to the failures unless the caller has given up. It returns err.
func (b *Bucket) count(done *atomic.Uint64, err error) error {
	if err == nil {
		done.Add(1)
	} else if !errors.Is(err, context.Canceled) {
		b.failures.Add(1)
	}
	return err
}

// checkObject refuses a name that is no segment's. Names come from replicated state, and must not lead out of a directory.
func checkObject(name string) error {
	cluster, random, _ := strings.Cut(name, "/")
	if !fs.ValidPath(name) || random == "" || cluster == markersDir || cluster == holdsDir {
		return fmt.Errorf("%q is not the name of a segment", name)
	}
	return nil
}

// Put writes the output of fill, which it calls once, as a segment. It holds at most 8 MiB of it in memory. Without an error, the
// segment is durable in the bucket that has the marker. After an error it may be there or not.
func (b *Bucket) Put(ctx context.Context, object string, fill func(io.Writer) error) error {
	if err := checkObject(object); err != nil {
		return err
	}
	var counted countingWriter
	err := b.guarded(ctx, func() error {
		return b.store.Write(ctx, object, func(w io.Writer) error {
			return b.keys.encrypt(w, func(w io.Writer) error { return fill(io.MultiWriter(w, &counted)) })
		})
	})
	if err == nil {
		b.putBytes.Add(uint64(counted))
	}
	return b.count(&b.puts, err)
}

type countingWriter int64

func (c *countingWriter) Write(p []byte) (int, error) {
	*c += countingWriter(len(p))
	return len(p), nil
}

// Delete deletes a segment, and the parts that an unfinished Put has left of it. A missing segment is no error.
func (b *Bucket) Delete(ctx context.Context, object string) error {
	if err := checkObject(object); err != nil {
		return err
	}
	return b.count(&b.deletes, b.guarded(ctx, func() error { return b.store.Purge(ctx, object) }))
}

// List returns all objects but the holds and markers: the segments of all clusters and, in a directory, the files of unfinished
// uploads, whose names end with ".part".
func (b *Bucket) List(ctx context.Context) (map[string]Object, error) {
	objects := make(map[string]Object)
	if err := b.Walk(ctx, func(name string, o Object) { objects[name] = o }); err != nil {
		return nil, err
	}
	return objects, nil
}

// Walk calls visit with each object of List, in no order, and keeps none in memory.
func (b *Bucket) Walk(ctx context.Context, visit func(name string, o Object)) error {
	return b.guarded(ctx, func() error {
		return b.store.Walk(ctx, "", func(name string, f objstore.File) {
			if dir, _, _ := strings.Cut(name, "/"); dir != markersDir && dir != holdsDir {
				visit(name, Object{Bytes: f.Bytes, Time: f.Time})
			}
		})
	})
}

func (b *Bucket) list(ctx context.Context, dir string) (files map[string]objstore.File, err error) {
	err = b.guarded(ctx, func() error {
		files, err = b.store.List(ctx, dir)
		return err
	})
	return files, err
}

// Get returns the stored bytes of a block, which it has verified. It uses no cache of blocks.
func (b *Bucket) Get(ctx context.Context, ref cold.Ref) ([]byte, error) {
	got := b.getRun(ctx, []cold.Ref{ref})[0]
	return got.stored, got.err
}

// fetched is the outcome for one block.
type fetched struct {
	stored []byte
	err    error
}

// getRun reads blocks that follow each other in one segment with one request. A damaged block does not fail the others.
func (b *Bucket) getRun(ctx context.Context, run []cold.Ref) []fetched {
	object, last := run[0].Object, run[len(run)-1]
	plain, failure := b.openRange(ctx, object, int64(run[0].Offset), int64(last.Offset)+int64(last.Size))
	out := make([]fetched, len(run))
	if failure != nil && !isLoss(failure) {
		for i := range out {
			out[i].err = failure
		}
		return out
	}
	var lost []int
	for i, ref := range run {
		if out[i].err = failure; failure == nil {
			out[i] = readBlock(plain, ref)
		}
		if out[i].err != nil {
			lost = append(lost, i)
		}
	}
	if len(lost) == 0 {
		return out
	}
	var reason error
	if failure == nil && b.keys == nil {
		reason = b.needsIdentity(ctx, object)
	}
	away := b.Check(ctx) // a wrong or unmounted bucket has lost nothing
	if reason != nil && !isLoss(reason) && !errors.Is(reason, errNoIdentity) {
		away = reason // the blocks may be sound and encrypted
	}
	for _, i := range lost {
		out[i] = fetched{err: cmp.Or[error](away, &cold.Lost{Ref: run[i], Cause: cmp.Or(reason, out[i].err)})}
	}
	return out
}

func readBlock(plain io.ReaderAt, ref cold.Ref) fetched {
	stored := make([]byte, ref.Size)
	n, err := plain.ReadAt(stored, int64(ref.Offset))
	if n < len(stored) && !errors.Is(err, io.EOF) {
		return fetched{err: fmt.Errorf("%w: %w", cold.ErrDamaged, err)}
	}
	return fetched{stored, ref.Verify(stored[:n])}
}

// cold.ErrMissing stands in for fs.ErrNotExist, whose text would show clients the address of the bucket.
// isLoss reports whether err is about one object, and not about the way to the bucket.
func isLoss(err error) bool {
	return errors.Is(err, cold.ErrMissing) || errors.Is(err, objstore.ErrArchived) || errors.Is(err, cold.ErrDamaged) || errors.Is(err, errWrongIdentity)
}

// openRange fetches the bytes of a segment from start to end, and returns a reader that has them at their offsets.
func (b *Bucket) openRange(ctx context.Context, object string, start, end int64) (io.ReaderAt, error) {
	if err := checkObject(object); err != nil {
		return nil, err
	}
	if b.keys != nil {
		switch e, err := b.envelopeOf(ctx, object); {
		case err != nil:
			return nil, err
		case e.encrypted():
			return b.openEncrypted(ctx, object, e, start, end)
		}
	}
	p, _, err := b.getPiece(ctx, object, start, end)
	return pieces{p}, err
}

// getPiece returns the bytes of an object from start to end, or fewer if it ends before, and its size.
func (b *Bucket) getPiece(ctx context.Context, object string, start, end int64) (piece, int64, error) {
	content, size, err := b.store.GetRange(ctx, object, start, end-start)
	switch err = b.count(&b.gets, err); {
	case errors.Is(err, fs.ErrNotExist):
		return piece{}, 0, cold.ErrMissing
	case errors.Is(err, objstore.ErrArchived):
		return piece{}, 0, objstore.ErrArchived
	case err != nil:
		return piece{}, 0, err
	}
	b.getBytes.Add(uint64(len(content)))
	return piece{start, content}, size, nil
}

// piece is a range of an object.
type piece struct {
	offset  int64
	content []byte
}

// pieces is an object of which only some ranges are at hand. A read ends with io.EOF where they end.
type pieces []piece

func (ps pieces) ReadAt(p []byte, offset int64) (n int, err error) {
	for _, have := range ps {
		if at := offset - have.offset; at >= 0 && at < int64(len(have.content)) && n < len(p) {
			n = max(n, copy(p, have.content[at:]))
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
