package objstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"net/url"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// partBytes is how much of a file Write holds in memory. S3 takes no part under 5 MiB, except the last.
	partBytes = 8 << 20
	// abortTimeout bounds the removal of the parts of a failed Write. After it, they stay until Purge.
	abortTimeout = 2 * time.Second
	// maxUnfinished is the most unfinished uploads of one file that Purge removes. A Write begins more than one only if replies get lost.
	maxUnfinished = 1000
)

// Write is Put for the output of fill, which it calls once. A file over 8 MiB is sent in parts, while fill waits.
// Write leaves no file if fill fails.
func (b *Bucket) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	u := &upload{ctx: ctx, bucket: b, name: name}
	err := fill(u)
	if err == nil {
		err = u.finish()
	}
	if err != nil && u.id != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = b.abort(ctx, name, u.id) // otherwise Purge does it
	}
	return err
}

// upload is a file that is being written.
type upload struct {
	ctx    context.Context
	bucket *Bucket
	name   string

	pending []byte // at most partBytes
	id      string // empty until the first part is sent
	parts   []minio.CompletePart
	err     error // of the first part that failed
}

func (u *upload) Write(p []byte) (n int, err error) {
	for n < len(p) && u.err == nil {
		if len(u.pending) == partBytes {
			u.err = u.sendPart()
			continue
		}
		more := min(len(p)-n, partBytes-len(u.pending))
		if need := len(u.pending) + more; need > cap(u.pending) { // append grows by a quarter, and would copy a part five times
			u.pending = append(make([]byte, 0, min(4*need, partBytes)), u.pending...)
		}
		u.pending = append(u.pending, p[n:n+more]...)
		n += more
	}
	return n, u.err
}

func (u *upload) sendPart() error {
	b, sum := u.bucket, md5.Sum(u.pending)
	options := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:]), DisableContentSha256: true}
	return b.do(u.ctx, "put", u.name, func(c *minio.Client) (err error) {
		core, key, number := minio.Core{Client: c}, b.prefix+u.name, len(u.parts)+1
		if u.id == "" {
			if u.id, err = core.NewMultipartUpload(u.ctx, b.name, key, minio.PutObjectOptions{}); err != nil {
				return err
			}
		}
		part, err := core.PutObjectPart(u.ctx, b.name, key, u.id, number, bytes.NewReader(u.pending), int64(len(u.pending)), options)
		if err == nil {
			u.parts, u.pending = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag}), u.pending[:0]
		}
		return err
	})
}

func (u *upload) finish() error {
	b := u.bucket
	if u.err != nil {
		return u.err
	}
	if u.id == "" {
		return b.Put(u.ctx, u.name, u.pending)
	}
	if err := u.sendPart(); err != nil {
		return err
	}
	return b.do(u.ctx, "put", u.name, func(c *minio.Client) error {
		core, key := minio.Core{Client: c}, b.prefix+u.name
		_, err := core.CompleteMultipartUpload(u.ctx, b.name, key, u.id, u.parts, minio.PutObjectOptions{})
		return err
	})
}

func (b *Bucket) abort(ctx context.Context, name, uploadID string) error {
	return b.do(ctx, "abort the upload of", name, func(c *minio.Client) error {
		if err := (minio.Core{Client: c}).AbortMultipartUpload(ctx, b.name, b.prefix+name, uploadID); codeOf(err) != minio.NoSuchUpload {
			return err
		}
		return nil
	})
}

// Purge deletes a file and the parts that unfinished calls of Write have left of it. A missing file is no error.
// The parts stay if the bucket does not let this user list or remove them.
func (b *Bucket) Purge(ctx context.Context, name string) error {
	var list minio.ListMultipartUploadsResult
	err := b.do(ctx, "list the uploads of", name, func(c *minio.Client) (err error) {
		list, err = minio.Core{Client: c}.ListMultipartUploads(ctx, b.name, b.prefix+name, "", "", "", maxUnfinished)
		return err
	})
	for _, u := range list.Uploads {
		decoded, _ := url.QueryUnescape(u.Key) // Ceph encodes the keys as asked, but does not say so, and the client leaves them
		if (u.Key == b.prefix+name || decoded == b.prefix+name) && err == nil {
			err = b.abort(ctx, name, u.UploadID)
		}
	}
	switch codeOf(err) {
	case minio.AccessDenied, minio.NotImplemented, minio.MethodNotAllowed, minio.NoSuchUpload:
	default:
		if err != nil {
			return err
		}
	}
	return b.Delete(ctx, name) // last, because an upload can finish until it is aborted
}
