// Package docs checks the documents of the repository: they name only things that exist, their commands
// print the output that they show, and the reference pages agree with the code.
package docs

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// root is the repository, seen from this package.
const root = "../.."

var (
	linkPattern     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingPattern  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fencePattern    = regexp.MustCompile("(?ms)^```.*?^```$")
	notInAnchor     = regexp.MustCompile(`[^\pL\d _-]`)
	codePattern     = regexp.MustCompile("`([^`\n]+)`")
	pathPattern     = regexp.MustCompile(`^[A-Za-z0-9_.-]+(/[A-Za-z0-9_.-]+)*/?$`)
	testPattern     = regexp.MustCompile(`^(Test|Fuzz)[A-Z]\w*$`)
	testFuncPattern = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	makePattern     = regexp.MustCompile(`^make ([a-z-]+)`)
	targetPattern   = regexp.MustCompile(`(?m)^([a-z-]+):`)
	pagePattern     = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b`)
)

// drills is the file that the Makefile includes.
const drills = "test/drills.mk"

// tree is the part of the repository that documents refer to. Paths are slash-separated
// and relative to root.
type tree struct {
	top       map[string]bool // directories of the root, without those that a build makes
	documents []string        // all *.md
	sources   []string        // all *.go
	tests     map[string]bool // names of test and fuzz functions
	targets   map[string]bool // of the Makefile
}

// built are directories that exist only after a build or a run, so nothing in them is
// checked. "make run" keeps its data in data, for example.
var built = map[string]bool{".git": true, "bin": true, "data": true}

func readTree(t *testing.T) *tree {
	t.Helper()
	tr := &tree{top: map[string]bool{}, tests: map[string]bool{}, targets: map[string]bool{}}
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		switch {
		case d.IsDir() && built[rel]:
			return filepath.SkipDir
		case d.IsDir():
			if path.Dir(rel) == "." && rel != "." {
				tr.top[rel] = true
			}
		case path.Ext(rel) == ".md":
			tr.documents = append(tr.documents, rel)
		case path.Ext(rel) == ".go":
			tr.sources = append(tr.sources, rel)
			if strings.HasSuffix(rel, "_test.go") {
				for _, m := range testFuncPattern.FindAllStringSubmatch(read(t, rel), -1) {
					tr.tests[m[1]] = true
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range targetPattern.FindAllStringSubmatch(read(t, "Makefile")+read(t, drills), -1) {
		tr.targets[m[1]] = true
	}
	return tr
}

func read(t *testing.T, rel string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(rel)))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func exists(rel string) bool {
	_, err := os.Stat(filepath.Join(root, filepath.FromSlash(rel)))
	return err == nil
}

// TestDocuments fails when a document links to a file that is not there, or names in
// backticks a path, a test or a Makefile target that is not there.
func TestDocuments(t *testing.T) {
	tr := readTree(t)
	for _, doc := range tr.documents {
		for i, line := range strings.Split(read(t, doc), "\n") {
			for _, m := range linkPattern.FindAllStringSubmatch(line, -1) {
				if bad := brokenLink(t, doc, m[1]); bad {
					t.Errorf("%s:%d: the link %s leads nowhere", doc, i+1, m[1])
				}
			}
			for _, m := range codePattern.FindAllStringSubmatch(line, -1) {
				for _, missing := range tr.missing(m[1]) {
					t.Errorf("%s:%d: `%s`: %s does not exist", doc, i+1, m[1], missing)
				}
			}
		}
	}
}

// TestPagesInSources fails when a comment or a message names a page that is not there.
func TestPagesInSources(t *testing.T) {
	for _, file := range append(readTree(t).sources, "Makefile", drills, ".ci/run") {
		for _, page := range pagePattern.FindAllString(read(t, file), -1) {
			if !exists(page) {
				t.Errorf("%s: there is no page %s", file, page)
			}
		}
	}
}

// brokenLink reports whether a link in doc is relative and leads to no file or no heading. Links to other
// sites are not followed.
func brokenLink(t *testing.T, doc, link string) bool {
	t.Helper()
	if strings.Contains(link, "://") || strings.HasPrefix(link, "mailto:") {
		return false
	}
	file, anchor, _ := strings.Cut(link, "#")
	if file != "" {
		doc = path.Join(path.Dir(doc), file)
	}
	return !exists(doc) || anchor != "" && path.Ext(doc) == ".md" && !slices.Contains(anchors(read(t, doc)), anchor)
}

// anchors returns the anchors of the headings of a page: "## 1. Follow" has the anchor "1-follow".
func anchors(page string) []string {
	var all []string
	for _, m := range headingPattern.FindAllStringSubmatch(fencePattern.ReplaceAllString(page, ""), -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return all
}

// TestNavigation fails when a page is missing from the menu of the site or from its index.
// The design pages have an index of their own.
func TestNavigation(t *testing.T) {
	menu := read(t, "mkdocs.yml")
	for _, doc := range readTree(t).documents {
		page, ok := strings.CutPrefix(doc, "docs/")
		if !ok || page == "index.md" {
			continue
		}
		index, link := "docs/index.md", page
		if name, ok := strings.CutPrefix(page, "design/"); ok && name != "README.md" {
			index, link = "docs/design/README.md", name
		}
		if !strings.Contains(menu, " "+page+"\n") || !strings.Contains(read(t, index), "]("+link+")") {
			t.Errorf("%s needs a line in mkdocs.yml and a link in %s", doc, index)
		}
	}
}

// TestReadmeFigures fails when a row of the README's table of figures is not on the page about performance.
func TestReadmeFigures(t *testing.T) {
	_, section, _ := strings.Cut(read(t, "README.md"), "\n## Numbers\n")
	section, _, _ = strings.Cut(section, "\n## ")
	page, rows := read(t, "docs/explanation/performance.md"), 0
	for line := range strings.SplitSeq(section, "\n") {
		if !strings.HasPrefix(line, "| ") {
			continue
		}
		rows++
		if !strings.Contains(page, line) {
			t.Errorf("docs/explanation/performance.md lacks this row of README.md: %s", line)
		}
	}
	if rows == 0 {
		t.Error("README.md has no table under the heading Numbers")
	}
}

// TestReadme keeps the README short, with the two commands on its first screen.
func TestReadme(t *testing.T) {
	const maxLines, firstScreen = 149, 30
	lines := slices.Collect(strings.Lines(read(t, "README.md")))
	if len(lines) > maxLines {
		t.Errorf("README.md has %d lines, and may have %d: move facts to a page in docs", len(lines), maxLines)
	}
	top := strings.Join(lines[:min(firstScreen, len(lines))], "")
	if !strings.Contains(top, "make run") || !strings.Contains(top, "make test") {
		t.Errorf("the first %d lines of README.md lack make run or make test", firstScreen)
	}
}

// missing returns the things in a piece of code that do not exist. Each word that begins
// with a directory of the repository is a path: in "go test ./state -bench X" that is
// stream. A test may be named by the start of its name, as with -run.
func (tr *tree) missing(code string) []string {
	var out []string
	if m := makePattern.FindStringSubmatch(code); m != nil && !tr.targets[m[1]] {
		out = append(out, "the target "+m[1])
	}
	for word := range strings.FieldsSeq(code) {
		word = strings.TrimPrefix(word, "./")
		first, _, slash := strings.Cut(word, "/")
		switch {
		case testPattern.MatchString(word):
			if !tr.hasTest(word) {
				out = append(out, word)
			}
		case slash && tr.top[first] && pathPattern.MatchString(word):
			if !exists(word) && !exists(word+".go") {
				out = append(out, word)
			}
		}
	}
	return out
}

func (tr *tree) hasTest(prefix string) bool {
	for name := range tr.tests {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// TestMissing shows that the checks see something.
func TestMissing(t *testing.T) {
	tr := readTree(t)
	for _, tt := range []struct {
		code string
		want int
	}{
		{"stream/doc.go", 0},
		{"stream/", 0},
		{"stream/nothing.go", 1},
		{"go test ./state -bench X", 0},
		{"go test ./state/nothing", 1},
		{"make test", 0},
		{"make nothing", 1},
		{"TestMissing", 0},
		{"TestNothingLikeThis", 1},
		{"FuzzReader", 0},
		{"FuzzNothingLikeThis", 1},
		{"MAXLEN|MINID", 0},
		{"bin/chaos", 0},
	} {
		if got := tr.missing(tt.code); len(got) != tt.want {
			t.Errorf("%q: missing %q, want %d", tt.code, got, tt.want)
		}
	}
	for link, broken := range map[string]bool{
		"../nothing.go": true, "../README.md#nothing": true, "../README.md#numbers": false, "#nothing": true, "#the-path": false,
	} {
		if brokenLink(t, "docs/guide.md", link) != broken {
			t.Errorf("%s: broken is %v", link, !broken)
		}
	}
}
