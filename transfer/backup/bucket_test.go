package backup

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// awsEnv replaces all variables of AWS by static credentials and vars, which are NAME=VALUE. It hides the shared files
// and the metadata service of the machine.
func awsEnv(t *testing.T, vars ...string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for _, v := range append([]string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"}, vars...) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

// newS3 returns a server with the empty bucket "bucket".
func newS3() http.Handler {
	memory := s3mem.New()
	memory.CreateBucket("bucket")
	return gofakes3.New(memory).Server()
}

func answer(h http.Handler, r *http.Request) *http.Response {
	if r = r.Clone(r.Context()); r.Body == nil {
		r.Body = http.NoBody
	}
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("%v, want %s", err, part)
		}
	}
}

// roughS3 is a server that cuts the first download of each object, and has objects in cold storage.
type roughS3 struct {
	http.Handler
	cut, cold sync.Map // by key
	thawed    atomic.Bool
}

var listedObject = regexp.MustCompile(`(?s)<Key>(.*?)</Key>.*?</Contents>`)

func (s *roughS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	_, cold := s.cold.Load(key)
	switch {
	case r.Method == http.MethodPut:
		s.cold.Delete(key)
	case cold && s.thawed.Load(): // without X-Amz-Restore, like a pool of Ceph that is named GLACIER
	case cold && r.Method == http.MethodGet:
		http.Error(w, "<Error><Code>InvalidObjectState</Code></Error>", http.StatusForbidden)
		return
	}
	if r.Method != http.MethodGet {
		s.Handler.ServeHTTP(w, r)
		return
	}
	whole := answer(s.Handler, r)
	defer whole.Body.Close()
	body := listedObject.ReplaceAllStringFunc(string(must(io.ReadAll(whole.Body))), func(object string) string {
		if _, cold := s.cold.Load(listedObject.FindStringSubmatch(object)[1]); cold {
			return strings.Replace(object, "</Contents>", "<StorageClass>GLACIER</StorageClass></Contents>", 1)
		}
		return object
	})
	w.Header().Set("Last-Modified", whole.Header.Get("Last-Modified"))
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	w.WriteHeader(whole.StatusCode)
	if _, again := s.cut.LoadOrStore(key, true); !again {
		body = body[:len(body)/2]
	}
	io.WriteString(w, body)
}

// Cold pieces fail a check until they are thawed. The next backup writes them again, and a prune deletes the others.
func TestColdPieces(t *testing.T) {
	ctx, s3 := t.Context(), &roughS3{Handler: newS3()}
	server := httptest.NewServer(s3)
	defer server.Close()
	awsEnv(t, "AWS_ENDPOINT_URL="+server.URL, "AWS_REGION=r")
	store := must(OpenStore("s3://bucket"))
	r := must(Init(ctx, store, nil))
	source, c := startNode(t)
	add(c, "a")
	first := must(r.Create(ctx, source))
	must(0, store.Put(ctx, piecesDir+"/unused", nil))
	for _, dir := range []string{piecesDir, layersDir} {
		for name := range must(store.List(ctx, dir)) {
			s3.cold.Store(name, true)
		}
	}
	p := must(r.Find(ctx, "latest"))
	for want, err := range map[string]error{"GLACIER": r.Verify(ctx, p), "InvalidObjectState": r.VerifyDeep(ctx, p)} {
		if wantError(t, err, want); !errors.Is(err, ErrDamaged) {
			t.Errorf("%v is no damage", err)
		}
	}
	s3.thawed.Store(true)
	must(0, r.VerifyDeep(ctx, p))
	if second := must(r.Create(ctx, source)); second.NewBytes != second.Bytes {
		t.Errorf("%d of %d bytes were written again", second.NewBytes, second.Bytes)
	}
	s3.thawed.Store(false)
	must(r.Prune(ctx, []string{first.ID}))
	must(0, r.VerifyDeep(ctx, must(r.Find(ctx, "latest"))))
	if _, left := must(store.List(ctx, piecesDir))[piecesDir+"/unused"]; left {
		t.Error("the prune has left a cold piece")
	}
}

// A backup begins again if the nodes have closed its views, because the store was away or for reasons of their own.
func TestCreateAfterLostViews(t *testing.T) {
	t.Parallel()
	source, _ := startNode(t)
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	for _, losses := range []int{maxBegins - 1, maxBegins} {
		begins := 0
		_, err := r.createPatiently(t.Context(), source, func(b *run) {
			if begins++; begins <= losses {
				b.silent.Store(begins%2 == 0)
				b.cluster.close(t.Context())
			}
		})
		if begins != maxBegins || (err != nil) != (losses == maxBegins) {
			t.Errorf("%d losses, %d begins: %v", losses, begins, err)
		}
	}
}
