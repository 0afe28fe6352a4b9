package monitoring

import (
	"flag"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

var fullWait = flag.Bool("full-wait", false, "let the alert of TestCelery wait its ten minutes")

// sendJobs is a producer of Celery. Its argument is the URL of the broker.
const sendJobs = `
import sys, celery
app = celery.Celery(broker=sys.argv[1])
for n in range(150):
    app.send_task("shop.send_mail", (n,))
`

// TestCelery sends jobs that no worker takes. The shipped alert names the queue, KEDA's query finds its depth, and the verbs show a job.
func TestCelery(t *testing.T) {
	t.Parallel()
	c, dir := start(t), t.TempDir()
	addr := c.Nodes[0].Addr.Client
	os.CopyFS(dir, os.DirFS("../../deploy/prometheus"))
	edit := func(name string, pairs ...string) {
		b, _ := os.ReadFile(filepath.Join(dir, name))
		os.WriteFile(filepath.Join(dir, name), []byte(strings.NewReplacer(pairs...).Replace(string(b))), 0o600)
	}
	edit("prometheus.yml", "15s", "1s", "127.0.0.1:7389", c.Nodes[0].Addr.HTTP, "127.0.0.1:7390", c.Nodes[1].Addr.HTTP, "127.0.0.1:7391", c.Nodes[2].Addr.HTTP)
	if !*fullWait {
		edit("millrace.alerts.yml", "for: 10m", "for: 2s") // TestRules checks the time
	}
	prometheus := serve(t, "prometheus", "--config.file="+dir+"/prometheus.yml", "--storage.tsdb.path="+dir+"/data")
	await := func(query string) {
		t.Helper()
		eventually(t, query, func() bool {
			return strings.Contains(get(prometheus, "/api/v1/query?query="+url.QueryEscape(query)), `"value"`)
		})
	}

	await(kedaQuery(t) + " == 0")
	run(t, sendJobs, "/usr/bin/python3", "-", "redis://"+addr+"/1")
	await(kedaQuery(t) + " == 150")
	if *fullWait {
		time.Sleep(10 * time.Minute)
	}
	await(`ALERTS{alertname="MillraceQueueStuck",alertstate="firing",db="1",queue="celery"}`)

	for verb, want := range map[string]string{"top --once": `1 +celery +list +150 `, "queue info celery --db 1": `\nlast \(oldest\) +Celery job shop.send_mail args=\[0\]`} {
		if out := run(t, "", binary, append(strings.Fields(verb), "--addr", addr)...); !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s lacks %s:\n%s", verb, want, out)
		}
	}
}

// kedaQuery returns the query of the example for KEDA, in parentheses, with the job of prometheus.yml.
func kedaQuery(t *testing.T) string {
	b, err := os.ReadFile("../../examples/keda/jobs.yaml")
	query := regexp.MustCompile(`(?s)query: \|(.*)ignoreNullValues`).FindSubmatch(b)
	if query == nil {
		t.Fatal("no query: ", err)
	}
	return fmt.Sprintf("(%s)", strings.ReplaceAll(string(query[1]), "millrace/shop/millrace", "millrace"))
}
