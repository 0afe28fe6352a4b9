package objstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// rulesTimeout bounds the look at the lifecycle rules, which must not hold a backup up.
const rulesTimeout = 5 * time.Second

// isArchive reports whether an object of a storage class must be thawed, which takes hours, before it can be read. GLACIER_IR need not be.
func isArchive(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// Thawed reports whether an archived file has a copy that can be read now.
func (b *Bucket) Thawed(ctx context.Context, name string) (bool, error) {
	var o minio.ObjectInfo
	err := b.do(ctx, "head", name, func(c *minio.Client) (err error) {
		o, err = c.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
		return err
	})
	return err == nil && o.Restore != nil && !o.Restore.OngoingRestore, err
}

// HarmfulRules describes each lifecycle rule that deletes or archives file, which must exist, or the files below dirs, which end
// with a slash. It returns none if the bucket does not tell.
func (b *Bucket) HarmfulRules(ctx context.Context, file string, dirs ...string) (harms []string) {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	var config *lifecycle.Configuration
	err := b.do(ctx, "get the lifecycle of", "", func(c *minio.Client) (err error) {
		config, err = c.GetBucketLifecycle(ctx, b.name)
		return err
	})
	if codeOf(err) == minio.AccessDenied { // the head of an object names the rule that expires it
		if o, err := b.client.Load().StatObject(ctx, b.name, b.prefix+file, minio.StatObjectOptions{}); err == nil && !o.Expiration.IsZero() {
			return []string{b.describeRule(o.ExpirationRuleID, "deletes old files")}
		}
	}
	if err != nil {
		return nil
	}
	for _, rule := range config.Rules {
		if !b.covers(rule, append([]string{file}, dirs...)) {
			continue
		}
		if class := rule.Transition.StorageClass; isArchive(class) {
			harms = append(harms, b.describeRule(rule.ID, "moves old files to "+class))
		}
		if !rule.Expiration.IsDaysNull() || !rule.Expiration.IsDateNull() {
			harms = append(harms, b.describeRule(rule.ID, "deletes old files"))
		}
	}
	return harms
}

func (b *Bucket) describeRule(id, effect string) string {
	return fmt.Sprintf("the lifecycle rule %q of %s %s", id, b.object(""), effect)
}

// covers reports whether a rule applies to files that begin with one of names. These have no tags.
func (b *Bucket) covers(rule lifecycle.Rule, names []string) bool {
	filter := rule.RuleFilter
	if rule.Status != "Enabled" || !filter.Tag.IsEmpty() || len(filter.And.Tags) > 0 {
		return false
	}
	prefix := cmp.Or(rule.Prefix, filter.Prefix, filter.And.Prefix)
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(b.prefix+name, prefix) || strings.HasPrefix(prefix, b.prefix+name)
	})
}
