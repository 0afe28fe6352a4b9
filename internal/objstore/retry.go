package objstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v7"
	"github.com/minio/minio-go/v7"
)

const (
	// The pause between two tries doubles from firstPause to maxPause. It varies at random by the share jitter, so that
	// the transfers do not return together.
	firstPause, maxPause = 75 * time.Millisecond, 4 * time.Second
	jitter               = 0.3
	// reachFor is how long an endpoint is tried that has never answered as S3, because its address is probably wrong.
	reachFor = 5 * time.Second
)

// retryTime returns how long a request is repeated after its first failure. That outlasts a further try that stalls and,
// with the 90 s of a backup, the minute that S3 may take to grow with its load.
func retryTime(stall time.Duration) time.Duration { return stall * 3 / 2 }

// do repeats a request until it succeeds, fails for good, or has failed for b.retryFor. Its error names the operation and the file.
func (b *Bucket) do(ctx context.Context, operation, name string, request func(*minio.Client) error) error {
	var (
		err          error // of the latest try
		tries        int
		firstFailure time.Time
		mended       bool
	)
	try := func() (struct{}, error) {
		tries++
		err = explain(request(b.client.Load()))
		if !isDialError(err) && !errors.Is(err, errNotS3) {
			b.reached.Store(true)
		}
		if tries == 1 {
			firstFailure = time.Now()
		}
		switch {
		case err == nil:
			return struct{}{}, nil
		case !mended && b.mend(err):
			mended = true
			return struct{}{}, backoff.RetryAfter(0, err)
		case time.Since(firstFailure) >= b.timeFor(err):
			return struct{}{}, backoff.Permanent(err)
		}
		return struct{}{}, err
	}
	pauses := &backoff.ExponentialBackOff{InitialInterval: firstPause, MaxInterval: maxPause, Multiplier: 2, RandomizationFactor: jitter}
	// The time limit depends on the error, so try keeps it.
	if _, failed := backoff.Retry(ctx, try, backoff.WithBackOff(pauses), backoff.WithMaxElapsedTime(0)); failed == nil {
		return nil
	}
	if cause := ctx.Err(); cause != nil && !errors.Is(err, cause) {
		err = fmt.Errorf("%w after: %w", cause, err)
	}
	if tries > 1 {
		err = fmt.Errorf("%w (%d tries in %v)", err, tries, time.Since(firstFailure).Round(time.Second))
	}
	return fmt.Errorf("%s %s: %w", operation, b.object(name), err)
}

// mend corrects the region or renews the credentials if err asks for that, and reports whether it has.
func (b *Bucket) mend(err error) bool {
	reply, replied := errors.AsType[*bucketError](err)
	if replied && reply.Code == "ExpiredToken" && b.creds != nil {
		b.creds.Expire()
		return true
	}
	return replied && reply.wrongRegion() && !b.regionNamed && b.useRegion(reply.Region) == nil
}

// timeFor returns how long a request is repeated after err.
func (b *Bucket) timeFor(err error) time.Duration {
	reply, replied := errors.AsType[*bucketError](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case replied && reply.passes():
		return b.retryFor
	case replied, untrusted, errors.Is(err, http.ErrSchemeMismatch), errors.Is(err, errNoCredentials):
		return 0
	case !b.reached.Load():
		return min(reachFor, b.retryFor)
	}
	return b.retryFor // the connection has failed, or the body is cut
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// bucketError is an error reply of S3. The text of minio.ErrorResponse lacks the code, by which people search.
type bucketError struct{ minio.ErrorResponse }

// explain turns a reply of S3 into a bucketError, and returns other errors as they are.
func explain(err error) error {
	if reply := minio.ToErrorResponse(err); reply.Code != "" || reply.StatusCode != 0 {
		return &bucketError{reply}
	}
	return err
}

// codeOf returns the code of S3 in err, or "".
func codeOf(err error) string {
	if reply, ok := errors.AsType[*bucketError](explain(err)); ok {
		return reply.Code
	}
	return ""
}

func (e *bucketError) Error() string {
	text := e.Code
	if e.StatusCode != 0 { // the result for one key of a batch has none
		text += fmt.Sprintf(" (HTTP %d)", e.StatusCode)
	}
	text += ": " + e.ErrorResponse.Error()
	if e.wrongRegion() && e.Region != "" {
		text += "; the bucket is in the region " + e.Region
	}
	if e.RequestID != "" {
		text += "; request " + e.RequestID
	}
	return text
}

// Is makes a missing object fs.ErrNotExist, and an object in cold storage ErrArchived.
func (e *bucketError) Is(target error) bool {
	return target == fs.ErrNotExist && e.Code == minio.NoSuchKey || target == ErrArchived && e.Code == "InvalidObjectState"
}

// passingCodes may come without a status of 5xx: for one key of a batch, or for an upload that arrived cut or changed.
var passingCodes = []string{
	"SlowDown", "SlowDownRead", "SlowDownWrite", "InternalError", "ServiceUnavailable", "Throttling", "ThrottlingException",
	"RequestLimitExceeded", "RequestThrottled", "OperationAborted", "RequestTimeout", "IncompleteBody", "BadDigest",
}

// passes reports whether the same request may succeed later.
func (e *bucketError) passes() bool {
	const clientClosed = 499 // of nginx
	switch e.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, clientClosed:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return e.StatusCode >= http.StatusInternalServerError || slices.Contains(passingCodes, e.Code)
}

func (e *bucketError) wrongRegion() bool {
	return e.StatusCode == http.StatusMovedPermanently ||
		slices.Contains([]string{minio.AuthorizationHeaderMalformed, minio.InvalidRegion, "InvalidRegionName", "IllegalLocationConstraintException"}, e.Code)
}
