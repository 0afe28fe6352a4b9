package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
	"golang.org/x/sync/errgroup"
)

// rulesTimeout bounds the look at the lifecycle rules, which must not hold a backup up.
const rulesTimeout = 5 * time.Second

// isCold reports whether an object of a storage class must be thawed, which takes hours, before it can be read. GLACIER_IR need not be.
func isCold(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// listByClass lists the files below a directory, with those of cold storage classes apart. Only a bucket has any.
func (r *Repository) listByClass(ctx context.Context, dir string) (warm, cold map[string]time.Time, err error) {
	if r.bucket != nil {
		return r.bucket.listByClass(ctx, dir)
	}
	warm, err = r.store.List(ctx, dir)
	return warm, nil, err
}

// checkThawed returns ErrDamaged unless each of some cold files has a copy that can be read now.
func (b *bucket) checkThawed(ctx context.Context, cold []string) error {
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(transfers)
	for _, name := range cold {
		asking.Go(func() error {
			var o minio.ObjectInfo
			err := b.do(ctx, "head", name, func(c *minio.Client) (err error) {
				o, err = c.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
				return err
			})
			if ctx.Err() != nil || err == nil && o.Restore != nil && !o.Restore.OngoingRestore {
				return err
			}
			why := fmt.Sprintf("it counts as missing, because it is in GLACIER or DEEP_ARCHIVE, with %d others: thaw them with restore-object, or take a new backup", len(cold)-1)
			return errors.Join(damaged(name, why), err)
		})
	}
	return asking.Wait()
}

// HarmfulRules describes each lifecycle rule of the bucket that deletes files of the repository, or moves them to cold storage. It
// returns none for a directory, and none if the bucket does not tell, because backups need no right to read the rules.
func (r *Repository) HarmfulRules(ctx context.Context) (harms []string) {
	b := r.bucket
	if b == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	var config *lifecycle.Configuration
	err := b.do(ctx, "get the lifecycle of", "", func(c *minio.Client) (err error) {
		config, err = c.GetBucketLifecycle(ctx, b.name)
		return err
	})
	if codeOf(err) == minio.AccessDenied { // the head of an object names the rule that expires it
		if o, err := b.client.Load().StatObject(ctx, b.name, b.prefix+settingsFile, minio.StatObjectOptions{}); err == nil && !o.Expiration.IsZero() {
			return []string{b.describeRule(o.ExpirationRuleID, "deletes old files")}
		}
	}
	if err != nil {
		return nil
	}
	for _, rule := range config.Rules {
		if !b.covers(rule) {
			continue
		}
		if class := rule.Transition.StorageClass; isCold(class) {
			harms = append(harms, b.describeRule(rule.ID, "moves old files to "+class))
		}
		if !rule.Expiration.IsDaysNull() || !rule.Expiration.IsDateNull() {
			harms = append(harms, b.describeRule(rule.ID, "deletes old files"))
		}
	}
	return harms
}

func (b *bucket) describeRule(id, effect string) string {
	return fmt.Sprintf("the lifecycle rule %q of %s %s", id, b.object(""), effect)
}

// covers reports whether a rule applies to files that a restore needs. These have no tags.
func (b *bucket) covers(rule lifecycle.Rule) bool {
	filter := rule.RuleFilter
	if rule.Status != "Enabled" || !filter.Tag.IsEmpty() || len(filter.And.Tags) > 0 {
		return false
	}
	prefix := cmp.Or(rule.Prefix, filter.Prefix, filter.And.Prefix)
	return slices.ContainsFunc([]string{settingsFile, piecesDir + "/", backupsDir + "/", logsDir + "/"}, func(name string) bool {
		return strings.HasPrefix(b.prefix+name, prefix) || strings.HasPrefix(prefix, b.prefix+name)
	})
}
