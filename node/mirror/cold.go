package mirror

import (
	"context"
	"maps"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/stream/protocol"
)

// A mirror reads cold entries as a client does, and each side tiers by its own rules. A command that needs a block
// from a bucket may answer TRYAGAIN. It has done nothing then, and is sent again.

const (
	// writePatience is how long a write is repeated while the leader loads its blocks. After that, the next round tries again.
	writePatience = time.Second
	// scanPatience is how long one page of a comparison is asked for. After that, the comparison has to begin anew.
	scanPatience = 15 * time.Second
	// againPause is the time between two tries.
	againPause = 50 * time.Millisecond
)

func isTryAgain(err error) bool { return admin.Refused(err, "TRYAGAIN") }

// persist calls try until it returns anything but TRYAGAIN, or until patience has passed. It returns the last error.
func persist(ctx context.Context, patience time.Duration, try func() error) error {
	for began := time.Now(); ; {
		if err := try(); !isTryAgain(err) || time.Since(began) >= patience || !tick.Sleep(ctx, againPause) {
			return err
		}
	}
}

// patient returns a feed that repeats a question after TRYAGAIN. It is for work that reads a whole stream.
func (f Feed) patient() Feed {
	return func(ctx context.Context, result any, words ...string) error {
		return persist(ctx, scanPatience, func() error { return f(ctx, result, words...) })
	}
}

// sharedOptions returns a copy of the options of XCFGSET without LOCAL-MAXBYTES and LOCAL-MAXAGE.
func sharedOptions(all protocol.FeedOptions) protocol.FeedOptions {
	shared := maps.Clone(all)
	maps.DeleteFunc(shared, func(name string, _ []byte) bool { return strings.HasPrefix(name, "local-") })
	return shared
}
