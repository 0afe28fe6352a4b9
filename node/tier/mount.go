package tier

import (
	"context"
	"fmt"
	"sync"

	"millrace/internal/objstore"
)

// maxMountCalls bounds the reads of a directory that are under way, and so the threads that a hanging mount takes.
// A further read waits for one of them, or for the end of its context.
const maxMountCalls = 64

// mount is a directory whose reads return when their context ends. A system call cannot be interrupted, and hangs for as
// long as the server of an NFS mount is away. Writes and deletions are never left running, but each begins with a read of the marker.
type mount struct {
	objstore.Dir
	calls chan struct{} // has an element for each read under way
}

func newMount(dir objstore.Dir) mount { return mount{dir, make(chan struct{}, maxMountCalls)} }

func (m mount) GetRange(ctx context.Context, name string, offset, n int64) ([]byte, int64, error) {
	type part struct {
		content []byte
		size    int64
	}
	p, err := awaitRead(ctx, m, func() (part, error) {
		content, size, err := m.Dir.GetRange(ctx, name, offset, n)
		return part{content, size}, err
	})
	return p.content, p.size, err
}

func (m mount) List(ctx context.Context, dir string) (map[string]objstore.File, error) {
	return awaitRead(ctx, m, func() (map[string]objstore.File, error) { return m.Dir.List(ctx, dir) })
}

// Walk never calls visit after it has returned.
func (m mount) Walk(ctx context.Context, dir string, visit func(string, objstore.File)) error {
	var mu sync.Mutex // guards returned, and is held during visit
	returned := false
	_, err := awaitRead(ctx, m, func() (struct{}, error) {
		return struct{}{}, m.Dir.Walk(ctx, dir, func(name string, f objstore.File) {
			mu.Lock()
			defer mu.Unlock()
			if !returned {
				visit(name, f)
			}
		})
	})
	mu.Lock()
	defer mu.Unlock()
	returned = true
	return err
}

// awaitRead returns the result of read. If ctx ends first, it leaves read running, and nobody waits for that goroutine.
func awaitRead[T any](ctx context.Context, m mount, read func() (T, error)) (none T, _ error) {
	select {
	case m.calls <- struct{}{}:
		var result T
		done := make(chan error, 1)
		go func() {
			var err error
			result, err = read()
			<-m.calls
			done <- err
		}()
		select {
		case err := <-done:
			return result, err
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	return none, fmt.Errorf("%s has not answered: %w", m.Address(), ctx.Err())
}
