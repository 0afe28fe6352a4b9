package objstore

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// GetRange returns n bytes of a file from offset on, or fewer if the file ends before, and the size of the file.
// n must be above zero. Errors are those of Get.
func (b *Bucket) GetRange(ctx context.Context, name string, offset, n int64) (content []byte, size int64, err error) {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+n-1); err != nil {
		return nil, 0, err
	}
	err = b.do(ctx, "get", name, func(c *minio.Client) error {
		body, info, header, err := minio.Core{Client: c}.GetObject(ctx, b.name, b.prefix+name, options)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			info, err = c.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
			content, size = nil, info.Size
			return err
		}
		if err != nil {
			return err
		}
		defer body.Close()
		if size, err = seek(body, header.Get("Content-Range"), info.Size, offset); err != nil {
			return err
		}
		content = make([]byte, max(min(n, size-offset), 0))
		if _, err = io.ReadFull(body, content); err == nil {
			_, _ = body.Read(make([]byte, 1)) // a connection is used again only if its body was read to the end
		}
		return err
	})
	return content, size, err
}

// seek brings the body of a reply to offset, and returns the size of the whole file. length is that of the body.
func seek(body io.Reader, contentRange string, length, offset int64) (size int64, err error) {
	if contentRange == "" && length >= 0 { // a server may ignore the range, and send the whole file
		_, err := io.CopyN(io.Discard, body, min(offset, length))
		return length, err
	}
	var first, last int64
	if _, err := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &first, &last, &size); err != nil || first != offset {
		return 0, fmt.Errorf("the reply has the range %q, which does not begin at %d", contentRange, offset)
	}
	return size, nil
}
