// Package objstore keeps files in a directory or in a bucket of S3, for backups and for tiered storage.
//
// Names have slashes. A file is written whole or not at all, and is durable when the call returns. A [Bucket] repeats a request
// that may succeed later, for a bounded time. All methods are safe for concurrent use. The package does not know what the files hold.
package objstore

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
	"time"
)

var (
	// ErrAddress means that an address has none of the forms that Open takes.
	ErrAddress = errors.New("the address must be a path, file:///PATH or s3://BUCKET/PREFIX")
	// ErrArchived means that a file is in a storage class from which it must be thawed before it can be read.
	ErrArchived = errors.New("the file is archived")
)

// mistypedURL matches the start of a URL that lacks a slash or its colon, and so would pass for a relative path.
var mistypedURL = regexp.MustCompile(`(?i)^(s3|file|https?)(:|//)`)

// File describes a file in a list.
type File struct {
	Bytes    int64
	Time     time.Time // when it was written, by the store's clock
	Archived bool      // by its storage class; [Bucket.Thawed] tells whether it can be read
}

// Open returns the directory at a path or at file:///PATH, or else the bucket at s3://BUCKET/PREFIX?endpoint=URL&region=NAME.
// It makes no request, and refuses unknown options. Endpoint and region default to the environment variables of AWS.
// Credentials come from the environment, the shared files of AWS, or the role of the machine, unless the address has anonymous=true.
//
// A request fails when its connection has moved no byte for stall. It is repeated for one and a half times as long.
func Open(address string, stall time.Duration) (Dir, *Bucket, error) {
	if !strings.Contains(address, "://") {
		if mistypedURL.MatchString(address) {
			return "", nil, ErrAddress
		}
		return Dir(address), nil, nil
	}
	u, err := url.Parse(address)
	switch {
	case err == nil && u.Scheme == "file" && u.Host == "":
		return Dir(u.Path), nil, nil
	case err != nil || u.Scheme != "s3" || u.User != nil:
		return "", nil, ErrAddress
	}
	at, err := locate(u)
	if err != nil {
		return "", nil, err
	}
	transport, err := watchedTransport(at.secure(), stall)
	if err != nil {
		return "", nil, err
	}
	b, err := openBucket(at, transport, retryTime(stall))
	return "", b, err
}
