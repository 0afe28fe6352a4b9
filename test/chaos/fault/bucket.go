package fault

import (
	"fmt"
	"math/rand/v2"
	"time"

	"millrace/internal/objstore/s3test"
)

// inBucket returns a fault of the bucket that lasts for up to most. Beyond 5 s, reads of cold entries give up.
func inBucket(what string, faults s3test.Faults, most time.Duration) inject {
	return func(w *World, rng *rand.Rand) (*injury, error) {
		hold := between(rng, time.Second, most)
		w.Bucket.SetFaults(faults)
		w.Count("faults of the bucket", 1)
		return &injury{what: fmt.Sprintf("the bucket %s for %v", what, hold.Round(time.Millisecond)), hold: hold, heal: func() error {
			w.Bucket.SetFaults(s3test.Faults{})
			return nil
		}}, nil
	}
}
