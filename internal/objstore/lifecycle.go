package objstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// rulesTimeout bounds the look at the lifecycle rules, which must not hold a backup up.
const rulesTimeout = 5 * time.Second

// maxRulesBytes bounds the reply with the rules, of which S3 allows 1,000. A longer one counts as no answer.
const maxRulesBytes = 8 << 20

// isArchive reports whether an object of a storage class must be thawed, which takes hours, before it can be read. GLACIER_IR need not be.
func isArchive(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// Thawed reports whether a file that is listed as archived can be read now. It reads a byte, because on Ceph and others
// GLACIER may be just the name of a pool, whose objects need no restored copy.
func (b *Bucket) Thawed(ctx context.Context, name string) (bool, error) {
	_, _, err := b.GetRange(ctx, name, 0, 1)
	if errors.Is(err, ErrArchived) {
		return false, nil
	}
	return err == nil, err
}

// rule is a lifecycle rule. The type of minio-go keeps only the last of its transitions.
type rule struct {
	ID, Status, Prefix string
	Filter             lifecycle.Filter
	Classes            []string `xml:"Transition>StorageClass"`
	Expiration         struct {
		Days int
		Date string
	}
	AllVersionsDays int `xml:"AllVersionsExpiration>Days"` // only MinIO has it
}

func (r rule) expires() bool {
	return r.Expiration.Days > 0 || r.Expiration.Date != "" || r.AllVersionsDays > 0
}

// HarmfulRules describes each lifecycle rule that deletes or archives file, which must exist, or the files below dirs, which end
// with a slash. It returns none if the bucket does not tell.
func (b *Bucket) HarmfulRules(ctx context.Context, file string, dirs ...string) (harms []string) {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	rules, err := b.rules(ctx)
	if codeOf(err) == minio.AccessDenied { // the head of an object names the rule that expires it
		if o, err := b.client.Load().StatObject(ctx, b.name, b.prefix+file, minio.StatObjectOptions{}); err == nil && !o.Expiration.IsZero() {
			return []string{b.describeRule(o.ExpirationRuleID, "deletes old files")}
		}
	}
	for _, r := range rules {
		if !b.covers(r, append([]string{file}, dirs...)) {
			continue
		}
		if i := slices.IndexFunc(r.Classes, isArchive); i >= 0 {
			harms = append(harms, b.describeRule(r.ID, "moves old files to "+r.Classes[i]))
		}
		if r.expires() {
			harms = append(harms, b.describeRule(r.ID, "deletes old files"))
		}
	}
	return harms
}

// rules returns the lifecycle rules of the bucket. The client makes the request, and the transport keeps the reply.
func (b *Bucket) rules(ctx context.Context) ([]rule, error) {
	var config struct {
		Rules []rule `xml:"Rule"`
	}
	err := b.do(ctx, "get the lifecycle of", "", func(c *minio.Client) error {
		var body bytes.Buffer
		_, err := c.GetBucketLifecycle(context.WithValue(ctx, rulesKey{}, &body), b.name)
		if config.Rules = nil; xml.Unmarshal(body.Bytes(), &config) == nil {
			return nil // also if the client has stumbled over a field that does not matter here
		}
		return err
	})
	return config.Rules, err
}

// rulesKey is the key of a *bytes.Buffer in the context of a request.
type rulesKey struct{}

// keepRules copies a reply with lifecycle rules, as it is read, to the buffer in the context of its request.
func keepRules(r *http.Request, reply *http.Response) {
	body, wanted := r.Context().Value(rulesKey{}).(*bytes.Buffer)
	if wanted && reply.StatusCode == http.StatusOK && r.URL.Query().Has("lifecycle") {
		reply.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(io.LimitReader(reply.Body, maxRulesBytes), body), reply.Body}
	}
}

func (b *Bucket) describeRule(id, effect string) string {
	return fmt.Sprintf("the lifecycle rule %q of %s %s", id, b.object(""), effect)
}

// covers reports whether a rule applies to files that begin with one of names. These have no tags.
func (b *Bucket) covers(r rule, names []string) bool {
	filter := r.Filter
	if r.Status != "Enabled" || !filter.Tag.IsEmpty() || len(filter.And.Tags) > 0 {
		return false
	}
	prefix := cmp.Or(r.Prefix, filter.Prefix, filter.And.Prefix)
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(b.prefix+name, prefix) || strings.HasPrefix(prefix, b.prefix+name)
	})
}
