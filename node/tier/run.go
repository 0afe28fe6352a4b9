package tier

import (
	"context"
	"errors"

	"millrace/internal/format/cold"
)

// GetRun is Get for blocks that follow each other in one segment, with one request. A block is nil if it is missing or
// damaged. One that no identity decrypts is an error, because it may well be sound.
func (b *Bucket) GetRun(ctx context.Context, run []cold.Ref) (stored [][]byte, err error) {
	stored = make([][]byte, len(run))
	for i, got := range b.getRun(ctx, run) {
		_, lost := errors.AsType[*cold.Lost](got.err)
		switch {
		case got.err == nil:
			stored[i] = got.stored
		case !lost, LacksIdentity(got.err):
			return nil, got.err
		}
	}
	return stored, nil
}
