package docs

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"text/template"

	"sigs.k8s.io/yaml"

	"millrace/admin"
	"millrace/internal/base/level"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the pages in docs/reference from the templates in testdata")

// TestReference fails when a page in docs/reference differs from its template in testdata, filled from the code.
// It also fails when testdata/notes.yaml lacks a note for a message, an error word or an exit code, or has one too many.
func TestReference(t *testing.T) {
	var notes map[string]map[string]string // by kind and key
	if err := yaml.UnmarshalStrict([]byte(read(t, "test/docs/testdata/notes.yaml")), &notes); err != nil {
		t.Fatal(err)
	}
	note := func(kind, key string) string {
		text, ok := notes[kind][key]
		if !ok {
			t.Errorf("test/docs/testdata/notes.yaml needs a note in %s for %q", kind, key)
		}
		delete(notes[kind], key)
		return text
	}
	s := readSource(t)
	pages := template.Must(template.New("").Funcs(template.FuncMap{
		"note": note, "const": s.constant, "routerLimit": s.routerLimit, "number": admin.Number, "size": size,
		"logMessages": s.logMessages, "errorWords": s.errorWords, "exitCodes": s.exitCodes,
		"alerts": func() []rule { return readRules(t, "millrace.alerts.yml") },
		"rules":  func() []rule { return readRules(t, "millrace.rules.yml") },
		"level":  func() uint8 { return level.Served.Max },
	}).ParseGlob("testdata/*.tmpl"))
	for _, page := range pages.Templates() {
		var b strings.Builder
		if err := page.Execute(&b, "<!-- Made by `make docs` from test/docs/testdata/"+page.Name()+" and the code. -->"); err != nil {
			t.Fatal(err)
		}
		file := "docs/reference/" + strings.TrimSuffix(page.Name(), ".tmpl") + ".md"
		if *rewrite {
			if err := os.WriteFile(filepath.Join(root, file), []byte(b.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if read(t, file) != b.String() {
			t.Errorf("%s is stale: run make docs", file)
		}
	}
	for kind, left := range notes {
		for key := range left {
			t.Errorf("test/docs/testdata/notes.yaml has a note in %s for %q, which is not in the code", kind, key)
		}
	}
}

// size formats a number of bytes in the greatest unit that divides it.
func size(bytes int64) string {
	if bytes%(1<<20) == 0 {
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	return admin.Number(bytes) + " bytes"
}

// rule is an alert or a recording rule of Prometheus.
type rule struct {
	Alert, Record       string
	Labels, Annotations map[string]string
}

// Summary returns the summary of an alert, with the names of the labels in the places of their values.
func (r rule) Summary() string {
	return regexp.MustCompile(`\{\{ \$(?:labels\.)?(\w+)[^}]*\}\}`).ReplaceAllString(r.Annotations["summary"], "*$1*")
}

func readRules(t *testing.T, name string) []rule {
	var file struct{ Groups []struct{ Rules []rule } }
	if err := yaml.Unmarshal([]byte(read(t, "deploy/prometheus/"+name)), &file); err != nil {
		t.Fatal(err)
	}
	var rules []rule
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	return rules
}
