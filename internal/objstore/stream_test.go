package objstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"testing"
	"testing/synctest"

	"github.com/minio/minio-go/v7"
)

func TestGetRange(t *testing.T) {
	awsEnv(t)
	s3, dir := newS3(), Dir(t.TempDir())
	b := wire(func(r *http.Request) (*http.Response, error) { return answer(s3, r), nil }).open(testAddress)
	whole := wire(func(r *http.Request) (*http.Response, error) {
		r.Header.Del("Range")
		return answer(s3, r), nil
	}).open(testAddress)
	must(0, b.Put(t.Context(), "a/file", []byte("0123456789")))
	must(0, dir.Put(t.Context(), "a/file", []byte("0123456789")))
	for _, c := range []struct {
		offset, n int64
		want      string
	}{{0, 1, "0"}, {3, 4, "3456"}, {8, 5, "89"}, {10, 1, ""}, {20, 1, ""}} {
		check := func(content []byte, size int64, err error) {
			t.Helper()
			if string(content) != c.want || size != 10 || err != nil {
				t.Errorf("%v: %q of %d, %v", c, content, size, err)
			}
		}
		check(dir.GetRange(t.Context(), "a/file", c.offset, c.n))
		check(b.GetRange(t.Context(), "a/file", c.offset, c.n))
		check(whole.GetRange(t.Context(), "a/file", c.offset, c.n))
	}
	if _, _, err := b.GetRange(t.Context(), "a/none", 0, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}

// A large file goes in parts, which are repeated. Neither a failed Write nor a killed one leaves parts after Purge.
func TestWriteInParts(t *testing.T) {
	awsEnv(t)
	content := make([]byte, partBytes+1000)
	rand.NewChaCha8([32]byte{}).Read(content)
	synctest.Test(t, func(t *testing.T) {
		ctx, s3, puts := t.Context(), newS3(), 0
		b := wire(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPut {
				if puts++; puts == 2 {
					return refusal(503, "SlowDown"), nil
				}
			}
			return answer(s3, r), nil
		}).open(testAddress)
		unfinished := func() int {
			return len(must(minio.Core{Client: b.client.Load()}.ListMultipartUploads(ctx, "bucket", "", "", "", "", 10)).Uploads)
		}
		write := func(name string, result error) error {
			return b.Write(ctx, name, func(w io.Writer) error { must(w.Write(content)); return result })
		}
		must(0, b.Purge(ctx, "a/none"))
		must(0, write("a/whole", nil))
		if !bytes.Equal(must(b.Get(ctx, "a/whole")), content) || puts != 3 {
			t.Errorf("another content, or %d requests", puts)
		}
		if err := write("a/failed", io.ErrClosedPipe); err != io.ErrClosedPipe || unfinished() != 0 {
			t.Errorf("%v, %d uploads", err, unfinished())
		}
		must((&upload{ctx: ctx, bucket: b, name: "a/killed"}).Write(content))
		must(0, b.Purge(ctx, "a/kill"))
		if unfinished() != 1 {
			t.Error("the upload of another file was aborted")
		}
		must(0, b.Purge(ctx, "a/killed"))
		must(0, b.Purge(ctx, "a/whole"))
		if files := must(b.List(ctx, "")); unfinished() != 0 || len(files) != 0 {
			t.Errorf("%d uploads and %v are left", unfinished(), files)
		}
	})
}

func TestDirPurge(t *testing.T) {
	ctx, d := t.Context(), Dir(t.TempDir())
	must(0, d.Purge(ctx, "a/file"))
	must(0, d.Put(ctx, "a/file2", nil))
	for i := range namesBatch + 1 {
		must(0, os.WriteFile(d.path(fmt.Sprintf("a/file.%d.part", i)), nil, 0o600))
	}
	must(0, d.Purge(ctx, "a/file"))
	if files := must(d.List(ctx, "")); len(files) != 1 || files["a/file2"].Time.IsZero() {
		t.Errorf("%v is left", files)
	}
}
