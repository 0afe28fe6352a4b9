package objstore

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

const maxStall = time.Minute

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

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

// wire is a transport without a network, so that a test can use any host and a fake clock.
type wire func(*http.Request) (*http.Response, error)

func (w wire) RoundTrip(r *http.Request) (*http.Response, error) { return w(r) }

func (w wire) open(address string) *Bucket {
	return must(openBucket(must(locate(must(url.Parse(address)))), w, retryTime(maxStall)))
}

const testAddress = "s3://bucket/prod?region=r&endpoint=http://s3.test"

func answer(h http.Handler, r *http.Request) *http.Response {
	if r = r.Clone(r.Context()); r.Body == nil {
		r.Body = http.NoBody
	}
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

func reply(status int, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{"Last-Modified": {"Mon, 01 Jan 2024 00:00:00 GMT"}}, Body: io.NopCloser(strings.NewReader(body))}
}

func refusal(status int, code string) *http.Response {
	return reply(status, "<Error><Code>"+code+"</Code><Message>no</Message></Error>")
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("%v, want %s", err, part)
		}
	}
}

// operations has each kind of request. The file "dir/file" exists before.
var operations = map[string]func(context.Context, *Bucket) error{
	"put": func(ctx context.Context, b *Bucket) error { return b.Put(ctx, "dir/file", []byte("content")) },
	"get": func(ctx context.Context, b *Bucket) error {
		content, err := b.Get(ctx, "dir/file")
		if err == nil && string(content) != "content" {
			return fmt.Errorf("got %q", content)
		}
		return err
	},
	"list": func(ctx context.Context, b *Bucket) error {
		files, err := b.List(ctx, "dir")
		if err == nil && len(files) != 1 {
			return fmt.Errorf("got %v", files)
		}
		return err
	},
	"delete": func(ctx context.Context, b *Bucket) error { return b.Delete(ctx, "dir/file") },
	"delete 1 files": func(ctx context.Context, b *Bucket) error {
		_, err := b.DeleteAll(ctx, []string{"dir/file"})
		return err
	},
}

// Each operation outlasts a fault of 80 s, and gives up on one without an end.
func TestBucketRetries(t *testing.T) {
	awsEnv(t)
	faults := map[string]func(*http.Response) (*http.Response, error){
		"SlowDown (HTTP 503)":       func(*http.Response) (*http.Response, error) { return refusal(503, "SlowDown"), nil },
		"InternalError (HTTP 500)":  func(*http.Response) (*http.Response, error) { return refusal(500, "InternalError"), nil },
		"IncompleteBody (HTTP 400)": func(*http.Response) (*http.Response, error) { return refusal(400, "IncompleteBody"), nil },
		"HTTP 502":                  func(*http.Response) (*http.Response, error) { return reply(502, "<html>"), nil },
		"connection reset":          func(*http.Response) (*http.Response, error) { return nil, syscall.ECONNRESET },
		"connection refused": func(*http.Response) (*http.Response, error) {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		},
		"unexpected EOF": func(r *http.Response) (*http.Response, error) {
			body := must(io.ReadAll(r.Body))
			if len(body) == 0 {
				r.StatusCode = http.StatusServiceUnavailable // only the body of an error can be cut
			}
			r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body[:len(body)/2]), iotest.ErrReader(io.ErrUnexpectedEOF)))
			return r, nil
		},
	}
	for text, fault := range faults {
		for name, operation := range operations {
			synctest.Test(t, func(t *testing.T) {
				s3, until := newS3(), time.Now()
				b := wire(func(r *http.Request) (*http.Response, error) {
					if time.Now().Before(until) {
						return fault(answer(s3, r))
					}
					return answer(s3, r), nil
				}).open(testAddress)
				must(0, operations["put"](t.Context(), b))
				until = time.Now().Add(80 * time.Second)
				if err := operation(t.Context(), b); err != nil || time.Now().Before(until) {
					t.Errorf("%s with %s: %v", name, text, err)
				}
				until = time.Now().Add(2 * time.Minute)
				wantError(t, operation(t.Context(), b), name+" ", "s3://bucket/prod/", text)
			})
		}
	}
}

// An error that a further try cannot mend is reported at once, and so is the end of the context.
func TestBucketGivesUp(t *testing.T) {
	awsEnv(t)
	for want, fault := range map[string]wire{
		"AccessDenied (HTTP 403)": func(*http.Request) (*http.Response, error) { return refusal(403, "AccessDenied"), nil },
		"NoSuchBucket (HTTP 404)": func(*http.Request) (*http.Response, error) { return refusal(404, "NoSuchBucket"), nil },
		"ExpiredToken (HTTP 400)": func(*http.Request) (*http.Response, error) { return refusal(400, "ExpiredToken"), nil },
		"connection refused": func(*http.Request) (*http.Response, error) {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		},
		"not one of S3":     func(*http.Request) (*http.Response, error) { return reply(404, "404 page not found"), nil },
		"deadline exceeded": func(*http.Request) (*http.Response, error) { return refusal(503, "SlowDown"), nil },
	} {
		for name, operation := range operations {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				err := operation(ctx, fault.open(testAddress))
				wantError(t, err, name+" ", "s3://bucket/prod/", want)
				if errors.Is(err, fs.ErrNotExist) || errors.Is(err, context.DeadlineExceeded) != (want == "deadline exceeded") {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
	}
}

// A list and a deletion of 2,500 files take three requests each, and go on where a request has failed.
func TestBucketBatches(t *testing.T) {
	awsEnv(t)
	for _, hasBatches := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s3, requests, flaky := newS3(), make(map[string]int), true
			b := wire(func(r *http.Request) (*http.Response, error) {
				requests[r.Method]++
				switch {
				case r.Method == http.MethodGet && flaky && requests[r.Method]%2 == 0:
					return refusal(503, "SlowDown"), nil
				case r.Method == http.MethodPost && !hasBatches:
					return refusal(501, "NotImplemented"), nil
				case r.Method == http.MethodPost && requests[r.Method] == 1:
					return reply(200, "<DeleteResult><Error><Key>prod/dir/0</Key><Code>SlowDown</Code></Error></DeleteResult>"), nil
				}
				return answer(s3, r), nil
			}).open(testAddress)
			var names []string
			for i := range 2500 {
				names = append(names, fmt.Sprint("dir/", i))
				answer(s3, httptest.NewRequest(http.MethodPut, "/bucket/prod/"+names[i], strings.NewReader("x"))).Body.Close()
			}
			if files := must(b.List(t.Context(), "dir")); len(files) != len(names) || requests[http.MethodGet] != 5 {
				t.Errorf("%d files with %v", len(files), requests)
			}
			flaky = false
			n := must(b.DeleteAll(t.Context(), names))
			if n != len(names) || len(must(b.List(t.Context(), "dir"))) > 0 || hasBatches && requests[http.MethodPost]+requests[http.MethodDelete] != 4 {
				t.Errorf("%d files were deleted with %v", n, requests)
			}
		})
	}
	b := wire(func(*http.Request) (*http.Response, error) {
		return reply(200, "<DeleteResult><Deleted><Key>prod/a</Key></Deleted><Error><Key>prod/b</Key><Code>AccessDenied</Code></Error></DeleteResult>"), nil
	}).open(testAddress)
	n, err := b.DeleteAll(t.Context(), []string{"a", "b"})
	wantError(t, fmt.Errorf("%d, %w", n, err), "1, delete", "prod/b: AccessDenied")
}

func TestBucketLocation(t *testing.T) {
	for _, c := range []struct{ query, env, host, region string }{
		{"", "AWS_REGION=eu-west-1 AWS_DEFAULT_REGION=other", "bucket.s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"", "AWS_DEFAULT_REGION=eu-west-1 AWS_USE_DUALSTACK_ENDPOINT=true", "bucket.s3.dualstack.eu-west-1.amazonaws.com", "eu-west-1"},
		{"endpoint=https://s3.dualstack.us-west-2.amazonaws.com", "AWS_REGION=eu-west-1", "bucket.s3.dualstack.us-west-2.amazonaws.com", "us-west-2"},
		{"region=a", "AWS_REGION=b AWS_ENDPOINT_URL=http://all.test", "all.test", "a"},
		{"", "AWS_REGION=b AWS_ENDPOINT_URL=http://all.test AWS_ENDPOINT_URL_S3=http://s3.test:9000/", "s3.test:9000", "b"},
		{"endpoint=http://own.test", "AWS_REGION=b AWS_ENDPOINT_URL_S3=http://s3.test", "own.test", "b"},
		{"endpoint=https://own.test&addressing=virtual", "AWS_REGION=b", "bucket.own.test", "b"},
		{"addressing=path", "AWS_REGION=eu-west-1", "s3.eu-west-1.amazonaws.com", "eu-west-1"},
		{"", "AWS_REGION=us-east-2", "bucket.s3.eu-north-1.amazonaws.com", "eu-north-1"}, // the bucket corrects the environment
	} {
		awsEnv(t, strings.Fields(c.env)...)
		_, err := wire(func(r *http.Request) (*http.Response, error) {
			if r.URL.Host == "bucket.s3.us-east-2.amazonaws.com" {
				moved := refusal(301, "PermanentRedirect")
				moved.Header.Set("X-Amz-Bucket-Region", c.region)
				return moved, nil
			}
			if signature := r.Header.Get("Authorization"); r.URL.Host != c.host || !strings.Contains(signature, "/"+c.region+"/s3/") {
				t.Errorf("%v: a request to %s with %s", c, r.URL, signature)
			}
			return reply(200, ""), nil
		}).open("s3://bucket?"+c.query).Get(t.Context(), "file")
		if err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}
}

// Open makes no request, so none of these addresses is contacted.
func TestMistypedAddress(t *testing.T) {
	const own = "http://127.0.0.1:1"
	awsEnv(t, "AWS_ENDPOINT_URL="+own)
	for address, want := range map[string]string{
		"s3://bucket/day=1?endpoint=" + own + "/&region=&anonymous=false": "<nil>",
		"./s3:/bucket":                                     "<nil>",
		"s3:/bucket":                                       "must be a path",
		"s3://127.0.0.1:1/bucket":                          "not a bucket",
		"s3://bucket?endpiont=" + own:                      `"endpiont"`,
		"s3://bucket?endpoint=":                            "must be a URL",
		"s3://bucket?endpoint=htp://127.0.0.1:1":           "must be a URL",
		"s3://bucket?endpoint=" + own + "/s3":              "must end after the host",
		"s3://bucket?endpoint=" + own + "?region=r":        "must end after the host",
		"s3://bucket?endpoint=" + own + "&endpoint=" + own: "twice",
		"s3://bucket?addressing=host":                      "virtual or path",
		"s3://bucket?addressing=virtual":                   "not an IP address",
		"s3://bucket?anonymous=yes":                        "true or false",
		"s3://bucket/p&endpoint=" + own:                    "follow one ?",
		"s3://bucket/p#endpoint=" + own:                    "follow one ?",
		"s3://bucket?region=r?endpoint=" + own:             "follow one ?",
		"s3://bucket?region=r;endpoint=" + own:             "follow one ?",
	} {
		if _, _, err := Open(address, maxStall); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", address, err, want)
		}
	}
	t.Setenv("AWS_ENDPOINT_URL_S3", own+"/s3")
	_, _, err := Open("s3://bucket", maxStall)
	wantError(t, err, "AWS_ENDPOINT_URL_S3 must end after the host")
}

// locate makes no request, so none of these endpoints is contacted.
func TestEndpointOfProfile(t *testing.T) {
	const all, services = "endpoint_url = http://all.test\n", "[services own]\nsts =\n  endpoint_url = http://sts.test\n"
	for _, c := range []struct{ config, env, want string }{
		{"[default]\n" + all, "", "all.test"},
		{"[default]\nnot a setting\n" + all, "", "all.test"},
		{"[default]\n" + all + "[profile p]\nendpoint_url = http://p.test", "AWS_PROFILE=p", "p.test"},
		{"[default]\n" + all, "AWS_ENDPOINT_URL=http://env.test", "env.test"},
		{"[default]\ns3 =\n  endpoint_url = http://s3.test\n" + all, "", "s3.test"},
		{"[default]\nservices = own\n" + all + services, "", "all.test"},
		{"[default]\nservices = own\n" + all + services + "s3 =\n  endpoint_url = http://s3.test", "", "s3.test"},
		{"[default]\nservices = typo\n" + services, "", "[services typo], which is missing"},
		{"[default]\nendpoint_url = all.test", "", `endpoint_url of profile "default" must be a URL`},
		{"[default]\n" + all, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "s3.amazonaws.com"},
	} {
		path := filepath.Join(t.TempDir(), "config")
		must(0, os.WriteFile(path, []byte(c.config), 0o600))
		awsEnv(t, append(strings.Fields(c.env), "AWS_CONFIG_FILE="+path)...)
		l, err := locate(must(url.Parse("s3://bucket")))
		if got := fmt.Sprint(l.endpoint, err); !strings.Contains(got, c.want) {
			t.Errorf("%q with %q: %s, want %s", c.config, c.env, got, c.want)
		}
	}
}

// No request is sent unsigned, unless the address says so.
func TestBucketCredentials(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	must(0, os.WriteFile(file, []byte("[good]\naws_access_key_id=filed\naws_secret_access_key=s\n[half]\naws_access_key_id=i\n"), 0o600))
	config := func(text string) string {
		path := filepath.Join(t.TempDir(), "config")
		must(0, os.WriteFile(path, []byte(text), 0o600))
		return " AWS_CONFIG_FILE=" + path
	}
	const role = "AWS_EC2_METADATA_DISABLED= AWS_EC2_METADATA_SERVICE_ENDPOINT=http://"
	for _, c := range []struct{ query, env, want string }{
		{"", "", "no credentials: AWS_ACCESS_KEY_ID is not set; shared files: "},
		{"", "AWS_ACCESS_KEY_ID=id", "only one of"},
		{"", "AWS_PROFILE=good", "signed by filed/"},
		{"", "AWS_PROFILE=half " + role + "role.test", "partial"},
		{"", "AWS_PROFILE=typo " + role + "role.test", `profile "typo"`},
		{"", role + "role.test", "signed by lent/"},
		{"", role + "role.test" + config("[default]\nregion=r\n[profile other]\nrole_arn=a"), "signed by lent/"},
		{"", role + "role.test" + config("[default]\nrole_arn=a\nsource_profile=good"), `"default" has role_arn`},
		{"", role + "role.test AWS_PROFILE=p" + config("[profile p]\nrole_arn=a\nsource_profile=good"), `"p" has role_arn`},
		{"", "AWS_PROFILE=good" + config("[profile good]\nrole_arn=a\nsource_profile=good"), `"good" has role_arn`},
		{"", role + "role.test" + config("[default]\nsso_session=s"), `profile "default": `},
		{"", role + "refusing.test", "role: 403 Forbidden"},
		{"", "AWS_WEB_IDENTITY_TOKEN_FILE=" + file + ".lost AWS_ENDPOINT_URL_STS=http://refusing.test", "credentials.lost: no such file"},
		{"&anonymous=true", "", "signed by nobody"},
	} {
		awsEnv(t, append([]string{"AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "AWS_SHARED_CREDENTIALS_FILE=" + file}, strings.Fields(c.env)...)...)
		content, err := wire(func(r *http.Request) (*http.Response, error) {
			switch r.URL.Host {
			case "role.test":
				return reply(200, `{"Code":"Success","AccessKeyId":"lent","SecretAccessKey":"s","Expiration":"2200-01-01T00:00:00Z"}`), nil
			case "refusing.test":
				return &http.Response{StatusCode: http.StatusForbidden, Status: "403 Forbidden", Body: http.NoBody}, nil
			}
			_, signer, _ := strings.Cut(r.Header.Get("Authorization")+"Credential=nobody", "Credential=")
			return reply(200, "signed by "+signer), nil
		}).open(testAddress+c.query).Get(t.Context(), "file")
		if got := fmt.Sprint(string(content), err); !strings.Contains(got, c.want) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %s, want %s", c.env, got, c.want)
		}
	}
}

func TestHarmfulRules(t *testing.T) {
	awsEnv(t)
	const on, expire = "<Status>Enabled</Status>", "<Expiration><Days>30</Days></Expiration>"
	move := func(class string) string {
		return "<Transition><Days>30</Days><StorageClass>" + class + "</StorageClass></Transition>"
	}
	for rule, want := range map[string]string{
		on + expire: "deletes old files",
		on + "<Prefix>pro</Prefix>" + move("STANDARD_IA") + move("GLACIER"):                                    "moves old files to GLACIER",
		on + "<Filter><Prefix>prod/pieces/a</Prefix></Filter>" + move("DEEP_ARCHIVE"):                          "moves old files to DEEP_ARCHIVE",
		on + move("GLACIER") + move("STANDARD_IA"):                                                             "moves old files to GLACIER",
		on + "<Expiration><Date>2112-01-01</Date></Expiration>":                                                "deletes old files",
		on + "<AllVersionsExpiration><Days>9</Days></AllVersionsExpiration>":                                   "deletes old files",
		on + "<NoncurrentVersionTransition><StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition>": "",
		on + move("GLACIER_IR"):                                                                     "",
		"<Status>Disabled</Status>" + expire:                                                        "",
		on + "<Filter><Prefix>prod2/</Prefix></Filter>" + expire:                                    "",
		on + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>" + expire:                    "",
		on + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>": "",
		"denied": "deletes old files",
	} {
		b := wire(func(r *http.Request) (*http.Response, error) {
			switch {
			case r.Method == http.MethodHead:
				head := reply(200, "")
				head.Header.Set("X-Amz-Expiration", `expiry-date="Fri, 23 Dec 2112 00:00:00 GMT", rule-id="old"`)
				return head, nil
			case rule == "denied":
				return refusal(403, "AccessDenied"), nil
			}
			return reply(200, "<LifecycleConfiguration><Rule><ID>old</ID>"+rule+"</Rule></LifecycleConfiguration>"), nil
		}).open(testAddress)
		got := strings.Join(b.HarmfulRules(t.Context(), "repository.json", "pieces/"), "\n")
		if strings.TrimPrefix(got, `the lifecycle rule "old" of s3://bucket/prod/ `) != want {
			t.Errorf("%s: %q, want %q", rule, got, want)
		}
	}
}

func TestCABundle(t *testing.T) {
	s3 := httptest.NewTLSServer(newS3())
	defer s3.Close()
	dir := t.TempDir()
	must(0, os.WriteFile(dir+"/good", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s3.Certificate().Raw}), 0o600))
	must(0, os.WriteFile(dir+"/empty", nil, 0o600))
	for file, want := range map[string]string{"": "certificate", dir + "/good": "<nil>", dir + "/empty": "has no certificate", dir + "/lost": "AWS_CA_BUNDLE: open"} {
		awsEnv(t, "AWS_CA_BUNDLE="+file)
		_, b, err := Open("s3://bucket?region=r&endpoint="+s3.URL, maxStall)
		if err == nil {
			err = b.Put(t.Context(), "file", []byte("content"))
		}
		wantError(t, err, want)
	}
}

// Ceph encodes the keys in a list of uploads without an EncodingType.
func TestPurgeEncodedKeys(t *testing.T) {
	awsEnv(t)
	var aborted string
	b := wire(func(r *http.Request) (*http.Response, error) {
		if r.Method == http.MethodGet {
			return reply(200, "<ListMultipartUploadsResult><Upload><Key>prod%2Fa</Key><UploadId>1</UploadId></Upload>"+
				"<Upload><Key>prod%2Fab</Key><UploadId>2</UploadId></Upload><Upload><Key>prod/a</Key><UploadId>3</UploadId></Upload></ListMultipartUploadsResult>"), nil
		}
		aborted += r.URL.Query().Get("uploadId")
		return reply(204, ""), nil
	}).open(testAddress)
	if err := b.Purge(t.Context(), "a"); err != nil || aborted != "13" {
		t.Errorf("the uploads %q were aborted: %v", aborted, err)
	}
}

// A bucket that stops in the middle of a file gives an error.
func TestStalledBucket(t *testing.T) {
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", "1000")
		w.Write([]byte("half"))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	defer s3.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, store, err := Open("s3://bucket?region=r&endpoint="+s3.URL, 100*time.Millisecond)
	must(0, err)
	if _, err := store.Get(ctx, "file"); !errors.Is(err, os.ErrDeadlineExceeded) || ctx.Err() != nil {
		t.Error(err)
	}
}

// A connection may send for long before its reply comes, but must not stop.
func TestWatchedConn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c, began := watchedConn{near, maxStall}, time.Now()
		go func() {
			for range 10 {
				time.Sleep(maxStall / 2)
				io.CopyN(io.Discard, far, 1)
			}
		}()
		go func() {
			for err := error(nil); err == nil; {
				_, err = c.Write([]byte{0})
			}
		}()
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != 6*maxStall {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
