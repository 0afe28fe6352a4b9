package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// deleteBatch is the most keys that S3 deletes with one request.
const deleteBatch = 1000

// bucket is a Store in S3. Each request passes through do, which repeats it.
type bucket struct {
	location
	transport http.RoundTripper
	creds     *credentials.Credentials // nil: requests are not signed
	retryFor  time.Duration

	client  atomic.Pointer[minio.Client] // replaced if the bucket is in another region
	reached atomic.Bool                  // the endpoint has taken a connection
}

func openBucket(at location, transport http.RoundTripper, retryFor time.Duration) (*bucket, error) {
	b := &bucket{location: at, transport: transport, retryFor: retryFor}
	if !at.anonymous {
		b.creds = credentials.New(&credentialChain{})
	}
	return b, b.useRegion(at.region)
}

func (b *bucket) useRegion(region string) error {
	// The client's own retries end after some seconds, and do not cover the body of a reply.
	c, err := minio.New(b.endpoint.Host, &minio.Options{Secure: b.secure(), Region: region, Transport: b.transport, Creds: b.creds, MaxRetries: 1})
	if err != nil {
		return err
	}
	c.SetS3EnableDualstack(b.dualStack) // on by default, but the private DNS names of a VPC endpoint may lack these hosts
	b.client.Store(c)
	return nil
}

func (b *bucket) Put(ctx context.Context, name string, content []byte) error {
	// Without TLS, the client signs in chunks. It sends an empty file, such as a receipt, without a length then, which S3 refuses.
	options := minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true, DisableContentSha256: len(content) == 0}
	return b.do(ctx, "put", name, func(c *minio.Client) error {
		_, err := c.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), options)
		return err
	})
}

func (b *bucket) Get(ctx context.Context, name string) (content []byte, err error) {
	err = b.do(ctx, "get", name, func(c *minio.Client) error {
		body, _, _, err := minio.Core{Client: c}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		content, err = io.ReadAll(body)
		return err
	})
	return content, err
}

func (b *bucket) List(ctx context.Context, dir string) (map[string]time.Time, error) {
	files, cold, err := b.listByClass(ctx, dir)
	if err != nil {
		return nil, err
	}
	maps.Copy(files, cold)
	return files, nil
}

// listByClass is List, with the files of cold storage classes apart. After a failure it goes on behind the last key, so that
// a list of many pages ends even if every other page fails.
func (b *bucket) listByClass(ctx context.Context, dir string) (warm, cold map[string]time.Time, err error) {
	warm, cold = make(map[string]time.Time), make(map[string]time.Time)
	for last, complete := "", false; !complete && err == nil; {
		err = b.do(ctx, "list", dir+"/", func(c *minio.Client) error {
			from := last
			for o := range c.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true, StartAfter: from}) {
				switch name := strings.TrimPrefix(o.Key, b.prefix); {
				case o.Err != nil && last > from:
					return nil // the next page gets the whole time for its tries
				case o.Err != nil:
					return o.Err
				case isCold(o.StorageClass):
					cold[name] = o.LastModified
				default:
					warm[name] = o.LastModified
				}
				last = o.Key
			}
			complete = true
			return ctx.Err() // a list that was cut short must not pass for all
		})
	}
	return warm, cold, err
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.do(ctx, "delete", name, func(c *minio.Client) error {
		err := c.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
		if codeOf(err) == minio.NoSuchKey { // an earlier try has deleted it; S3 itself answers with success
			return nil
		}
		return err
	})
}

// deleteAll deletes files in batches, or one by one where the server lacks that request. It returns how many are gone.
func (b *bucket) deleteAll(ctx context.Context, names []string) (deleted int, err error) {
	for batch := range slices.Chunk(names, deleteBatch) {
		left, err := b.deleteTogether(ctx, batch)
		if code := codeOf(err); code == minio.NotImplemented || code == minio.MethodNotAllowed {
			more, err := deleteInOrder(ctx, b, names[deleted:])
			return deleted + more, err
		}
		if deleted += len(batch) - left; err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

// deleteTogether deletes one batch, and returns how many of its files are left. The reply has a result for each key, so that
// a further try names only the keys that have failed.
func (b *bucket) deleteTogether(ctx context.Context, batch []string) (left int, err error) {
	pending := make(map[string]minio.ObjectInfo, len(batch))
	for _, name := range batch {
		pending[b.prefix+name] = minio.ObjectInfo{Key: b.prefix + name}
	}
	err = b.do(ctx, fmt.Sprintf("delete %d files in", len(batch)), "", func(c *minio.Client) error {
		results, failure := c.RemoveObjectsWithIter(ctx, b.name, slices.Values(slices.Collect(maps.Values(pending))), minio.RemoveObjectsOptions{})
		if failure != nil {
			return failure
		}
		for r := range results {
			if r.Err == nil || codeOf(r.Err) == minio.NoSuchKey {
				delete(pending, r.ObjectName)
			} else if failure == nil {
				failure = fmt.Errorf("%s: %w", cmp.Or(r.ObjectName, "the reply"), explain(r.Err))
			}
		}
		return cmp.Or(failure, ctx.Err())
	})
	return len(pending), err
}
