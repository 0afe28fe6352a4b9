package objstore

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

// Bucket is a prefix of a bucket in S3. Each request passes through do, which repeats it.
type Bucket struct {
	location
	transport http.RoundTripper
	creds     *credentials.Credentials // nil: requests are not signed
	retryFor  time.Duration

	client  atomic.Pointer[minio.Client] // replaced if the bucket is in another region
	reached atomic.Bool                  // the endpoint has taken a connection, and may be S3
}

func openBucket(at location, transport http.RoundTripper, retryFor time.Duration) (*Bucket, error) {
	b := &Bucket{location: at, transport: s3Only{transport}, retryFor: retryFor}
	if !at.anonymous {
		b.creds = credentials.New(&credentialChain{transport: transport})
	}
	return b, b.useRegion(at.region)
}

func (b *Bucket) useRegion(region string) error {
	// The client's own retries end after some seconds, and do not cover the body of a reply.
	c, err := minio.New(b.endpoint.Host, &minio.Options{
		Secure: b.secure(), Region: region, BucketLookup: b.lookup, Transport: b.transport, Creds: b.creds, MaxRetries: 1,
	})
	if err != nil {
		return err
	}
	c.SetS3EnableDualstack(b.dualStack) // on by default, but the private DNS names of a VPC endpoint may lack these hosts
	b.client.Store(c)
	return nil
}

// Address names the bucket for people. It leaves out the endpoint, which may hold a secret.
func (b *Bucket) Address() string { return strings.TrimSuffix(b.object(""), "/") }

// Put writes a file whole or not at all.
func (b *Bucket) Put(ctx context.Context, name string, content []byte) error {
	// Without TLS, the client signs in chunks. It sends an empty file, such as a receipt, without a length then, which S3 refuses.
	options := minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true, DisableContentSha256: len(content) == 0}
	return b.do(ctx, "put", name, func(c *minio.Client) error {
		_, err := c.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), options)
		return err
	})
}

// Get returns a file, or an error that wraps fs.ErrNotExist or ErrArchived.
func (b *Bucket) Get(ctx context.Context, name string) (content []byte, err error) {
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

// List returns all files below a directory, or all files if dir is empty. After a failure it goes on behind the last key, so that
// a list of many pages ends even if every other page fails.
func (b *Bucket) List(ctx context.Context, dir string) (map[string]File, error) {
	files := make(map[string]File)
	return files, b.Walk(ctx, dir, func(name string, f File) { files[name] = f })
}

// Walk calls visit with each file of List, and holds only one page of them in memory.
func (b *Bucket) Walk(ctx context.Context, dir string, visit func(name string, f File)) (err error) {
	if dir != "" {
		dir += "/"
	}
	for last, complete := "", false; !complete && err == nil; {
		err = b.do(ctx, "list", dir, func(c *minio.Client) error {
			from := last
			for o := range c.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir, Recursive: true, StartAfter: from}) {
				switch name := strings.TrimPrefix(o.Key, b.prefix); {
				case o.Err != nil && last > from:
					return nil // the next page gets the whole time for its tries
				case o.Err != nil:
					return o.Err
				default:
					visit(name, File{Bytes: o.Size, Time: o.LastModified, Archived: isArchive(o.StorageClass)})
				}
				last = o.Key
			}
			complete = true
			return ctx.Err() // a list that was cut short must not pass for all
		})
	}
	return err
}

// Delete deletes a file. A missing file is no error.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.do(ctx, "delete", name, func(c *minio.Client) error {
		err := c.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
		if codeOf(err) == minio.NoSuchKey { // an earlier try has deleted it; S3 itself answers with success
			return nil
		}
		return err
	})
}

// DeleteAll deletes files in batches, or one by one where the server lacks that request. It returns how many are gone.
func (b *Bucket) DeleteAll(ctx context.Context, names []string) (deleted int, err error) {
	for batch := range slices.Chunk(names, deleteBatch) {
		left, err := b.deleteTogether(ctx, batch)
		if code := codeOf(err); code == minio.NotImplemented || code == minio.MethodNotAllowed {
			for ; deleted < len(names); deleted++ {
				if err := b.Delete(ctx, names[deleted]); err != nil {
					return deleted, err
				}
			}
			return deleted, nil
		}
		if deleted += len(batch) - left; err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

// deleteTogether deletes one batch, and returns how many of its files are left. The reply has a result for each key, so that
// a further try names only the keys that have failed.
func (b *Bucket) deleteTogether(ctx context.Context, batch []string) (left int, err error) {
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
