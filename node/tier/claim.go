package tier

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Claims lie below the markers, where release 1.2 takes them neither for markers nor for segments.
const (
	claimsDir = markersDir + "/claims"
	claimText = "Only the cluster that has written the claim with the highest number deletes objects here.\n"
)

// Claim is one renewal of a cluster's right to delete objects; see package owner. Its name says everything, so one list reads all
// claims, and no writer overwrites the claim of another.
type Claim struct {
	Cluster string
	Number  uint64 // rises with each renewal
	Token   string // random; it tells the renewals of two copies of a cluster apart
}

// String returns the name of c, such as "c1c1…/7-K3JD…", or "" for the zero Claim.
func (c Claim) String() string {
	if c == (Claim{}) {
		return ""
	}
	return fmt.Sprintf("%s/%d-%s", c.Cluster, c.Number, c.Token)
}

var claimPattern = regexp.MustCompile(`^([0-9a-f]+)/([1-9][0-9]{0,17})-([A-Z2-7]+)$`)

// ParseClaim is the inverse of String. It returns the zero Claim for any other name, such as that of an unfinished write.
func ParseClaim(name string) Claim {
	parts := claimPattern.FindStringSubmatch(name)
	if parts == nil {
		return Claim{}
	}
	number, _ := strconv.ParseUint(parts[2], 10, 64) // the pattern bounds it
	return Claim{parts[1], number, parts[3]}
}

// Claims returns the claims of a cluster, each with the time at which it was written, by the bucket's clock.
func (b *Bucket) Claims(ctx context.Context, cluster string) (map[Claim]time.Time, error) {
	files, err := b.list(ctx, claimsDir+"/"+cluster)
	if err != nil {
		return nil, err
	}
	claims := make(map[Claim]time.Time)
	for name, f := range files {
		if c := ParseClaim(strings.TrimPrefix(name, claimsDir+"/")); c.Cluster == cluster {
			claims[c] = f.Time
		}
	}
	return claims, nil
}

// PutClaim writes a claim.
func (b *Bucket) PutClaim(ctx context.Context, c Claim) error {
	return b.guarded(ctx, func() error { return b.store.Put(ctx, claimsDir+"/"+c.String(), []byte(claimText)) })
}

// DeleteClaim deletes a claim. A missing one is no error.
func (b *Bucket) DeleteClaim(ctx context.Context, c Claim) error {
	return b.guarded(ctx, func() error { return b.store.Purge(ctx, claimsDir+"/"+c.String()) })
}
