package tier

import (
	"context"
	"sync"

	"millrace/internal/format/cold"
)

// Source is a cold.Source that waits for the bucket, for tools that work on a stopped node or on a backup. It keeps the last
// 16 MiB of blocks in memory, and nothing on disk. It is safe for concurrent use.
type Source struct {
	get    func(cold.Ref) ([]byte, error)
	blocks *sizedLRU[*cold.Block]

	mu  sync.Mutex
	err error // guarded by mu
}

// Source returns a source whose requests end with ctx.
func (b *Bucket) Source(ctx context.Context) *Source {
	return NewSource(func(ref cold.Ref) ([]byte, error) { return b.Get(ctx, ref) })
}

// NewSource returns a source that calls get for the stored bytes of a block.
func NewSource(get func(cold.Ref) ([]byte, error)) *Source {
	return &Source{get: get, blocks: newSizedLRU[*cold.Block](decodedBytes)}
}

// ColdBlock fetches a block. If it cannot, it returns nil, so that the read ends with a *cold.Miss, and Err says why.
func (s *Source) ColdBlock(ref cold.Ref) *cold.Block {
	block, ok := s.blocks.get(ref)
	if ok {
		return block
	}
	stored, err := s.get(ref)
	if err == nil {
		if block, err = ref.Decode(stored); err == nil {
			s.blocks.add(ref, block, int64(block.Memory()))
			return block
		}
		err = &cold.Lost{Ref: ref, Cause: err}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
	return nil
}

// Err returns the last failure of ColdBlock, or nil if there was none.
func (s *Source) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
