package node

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"text/template"
)

// TestRunbookLinks expands the link of each alert as Prometheus does, and opens it on a node that demands a log-in for its metrics.
func TestRunbookLinks(t *testing.T) {
	c := testConfig(t.TempDir())
	c.RequirePass, c.HTTPToken, c.MetricsAuth, c.BallastBytes = "secret", "a token of enough bytes", true, 0
	n := runNode(t, c)
	defer n.end(t)
	get := func(url, token string) string {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		if req.Close = true; token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, _ := io.ReadAll(res.Body)
		return string(b)
	}
	type sample struct{ Labels map[string]string }
	metrics := get("http://"+n.Addresses().HTTP+"/metrics", c.HTTPToken)
	query := func(q string) (samples []sample) {
		name := regexp.MustCompile(`millrace_\w+`).FindString(q)
		for _, m := range regexp.MustCompile(name+`\{scheme="(\w+)"\} 1`).FindAllStringSubmatch(metrics, -1) {
			samples = append(samples, sample{map[string]string{"scheme": m[1], "instance": n.Addresses().HTTP}})
		}
		return samples
	}
	rules, err := os.ReadFile("../deploy/prometheus/millrace.alerts.yml")
	links := regexp.MustCompile(`runbook_url: '(.*)'`).FindAllStringSubmatch(string(rules), -1)
	if err != nil || len(links) != strings.Count(string(rules), "- alert:") {
		t.Fatalf("%d links: %v", len(links), err)
	}
	for _, l := range links {
		var link strings.Builder
		if err := template.Must(template.New("").Funcs(template.FuncMap{"query": query}).Parse(l[1])).Execute(&link, nil); err != nil {
			t.Fatal(err)
		}
		if _, anchor, _ := strings.Cut(link.String(), "#"); !strings.Contains(get(link.String(), ""), `id="`+anchor+`"`) {
			t.Errorf("%s does not open at its anchor", &link)
		}
	}
}
