package backup

import (
	"context"
	"sync/atomic"
	"time"
)

// maxStall is how long a connection to a bucket may move no byte. Without a limit, one connection that hangs
// would stop an archive for ever, or keep the views of a backup open. A slow link is not limited.
const maxStall = time.Minute

// notingStore notes when it last took a file.
type notingStore struct {
	Store
	took atomic.Pointer[time.Time]
}

func (s *notingStore) Put(ctx context.Context, name string, content []byte) error {
	err := s.Store.Put(ctx, name, content)
	if err == nil {
		s.took.Store(new(time.Now()))
	}
	return err
}
