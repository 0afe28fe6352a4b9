// Package configfile reads the YAML file of a server into names and texts. It does not know
// which settings exist. For a redis.conf, it says which YAML to write instead.
//
// No error quotes a value of the YAML file, because the value may be a password.
package configfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// The bounds of a file. An alias counts as the values that it stands for.
const (
	MaxBytes  = 1 << 20
	maxValues = 10_000
	maxDepth  = 8
)

// Setting is one name with its value.
type Setting struct {
	Name string // in lower case, and with hyphens for underscores
	Line int
	// Text is the value as it was written: 007 stays 007. The items of a list are in List instead.
	Text string
	List []string // nil if the value is no list
	// Number is the value in decimal if YAML reads it as a number, such as 4096 for 0x1000. Otherwise it is empty.
	Number string
}

// Parse returns the settings in text, whose lines end with LF.
func Parse(text string) ([]Setting, error) {
	if directives := redisDirectives(text); directives != nil {
		return nil, errors.New(adviseOnRedis(directives))
	}
	settings, err := parseYAML(text)
	if err != nil {
		return nil, cmp.Or(pasteError(text), err)
	}
	return settings, nil
}

// noBreakSpace matches a line with a no-break space before, within or after its name or its dash.
var noBreakSpace = regexp.MustCompile(`^ *[\w.-]*:?[\x{a0}\x{202f}]`)

// pasteError names a trace that a web page or a chat has left in text, or returns nil. The parser's
// own error would blame another line, or something invisible.
func pasteError(text string) error {
	for i, line := range strings.Split(text, "\n") {
		switch {
		case strings.HasPrefix(line, "```"):
			return fmt.Errorf("line %d is a code fence of Markdown: remove it", i+1)
		case noBreakSpace.MatchString(line):
			return fmt.Errorf("line %d has a no-break space, which YAML takes for a letter: replace it by a plain space", i+1)
		}
	}
	return nil
}

func parseYAML(text string) ([]Setting, error) {
	root, err := onlyDocument(text)
	if root == nil {
		return nil, err
	}
	values := 0
	if err := checkSize(root, 1, &values); err != nil {
		return nil, err
	}
	return settingsOf(root)
}

// onlyDocument returns the content of the one document in text that has any, or nil.
func onlyDocument(text string) (root *yaml.Node, err error) {
	loader, err := yaml.NewLoader(strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	for {
		var doc yaml.Node
		switch err := loader.Load(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, syntaxError(text, err)
		case isNull(doc.Content[0]):
		case root != nil:
			return nil, fmt.Errorf("line %d: a second YAML document begins here, but the settings must be in one: remove the ---", doc.Line)
		default:
			root = doc.Content[0]
		}
	}
}

// isNull reports whether n has no value. That includes a lone !, which YAML reads as an empty text.
func isNull(n *yaml.Node) bool {
	isBlank := n.Value == "" && n.Style == 0
	return n.Kind == yaml.ScalarNode && (isBlank || n.ShortTag() == "!!null")
}

// syntaxError words an error of the parser, with the line and the likely cause. The parser's messages
// about aliases, tags and encodings quote the file, so they are not passed on as they are.
func syntaxError(text string, err error) error {
	failure, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return errors.New("this is not YAML: " + syntaxAdvice)
	}
	line := lineOf(text, failure)
	problem, _, _ := strings.Cut(failure.Message, " (value: ")
	tab := 1 + slices.IndexFunc(strings.Split(text, "\n"), func(l string) bool {
		return strings.HasPrefix(strings.TrimLeft(l, " -"), "\t")
	})
	blamesTab := strings.Contains(problem, "tab") || tab == line
	switch {
	case failure.Stage == yaml.ComposerStage: // it links aliases to anchors; this may be a password that begins with *
		return fmt.Errorf("line %d: a value begins with *, which YAML takes for an alias: put it in quotes", line)
	case failure.ContextMsg == "while parsing a tag":
		problem = "a tag is malformed"
	case strings.Contains(problem, "max depth"):
		return tooDeep(line)
	case strings.Contains(problem, "control characters"):
		return fmt.Errorf("line %d has a control character: remove it", line)
	case tab > 0 && blamesTab:
		return fmt.Errorf("line %d is indented with a tab, which YAML forbids: use spaces", tab)
	}
	return fmt.Errorf("near line %d: this is not YAML (%s): %s", line, problem, syntaxAdvice)
}

const syntaxAdvice = "write NAME: VALUE, and put a value with special characters in single quotes"

// lineOf returns the line of text in which to look for the cause of failure.
func lineOf(text string, failure *yaml.LoadError) int {
	if failure.Stage == yaml.ReaderStage { // the reader counts only bytes
		return 1 + strings.Count(text[:min(failure.Mark.Index, len(text))], "\n")
	}
	// An open quote or bracket is noticed only later, so its start is the better place.
	// A block, however, may be the whole file.
	if strings.HasPrefix(failure.ContextMsg, "while parsing a block") {
		return failure.Mark.Line
	}
	return cmp.Or(failure.ContextMark.Line, failure.Mark.Line, 1)
}

func tooDeep(line int) error {
	return fmt.Errorf("line %d: values are nested more than %d levels deep", line, maxDepth)
}

// checkSize refuses a tree beyond the bounds, and so also an alias that contains itself. It adds the nodes of n to count.
func checkSize(n *yaml.Node, depth int, count *int) error {
	if *count++; *count > maxValues {
		return fmt.Errorf("line %d: the file has more than %d names and values, with those that aliases repeat", n.Line, maxValues)
	}
	if depth > maxDepth {
		return tooDeep(n.Line)
	}
	for _, child := range resolve(n).Content {
		if err := checkSize(child, depth+1, count); err != nil {
			return err
		}
	}
	return nil
}

// resolve returns the node that an alias stands for, and any other node itself.
func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// settingsOf returns the settings of a mapping. Its own come before those that it merges with "<<".
func settingsOf(n *yaml.Node) ([]Setting, error) {
	if n = resolve(n); n.Kind != yaml.MappingNode {
		return nil, notSetting(n)
	}
	var settings []Setting
	var merged []*yaml.Node
	lines := map[string]int{} // by name
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := resolve(pair[0]), resolve(pair[1])
		switch {
		case key.ShortTag() != "!!merge":
		case value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
			continue
		default:
			merged = append(merged, value)
			continue
		}
		s, err := newSetting(key, value)
		if err != nil {
			return nil, err
		}
		if first, twice := lines[s.Name]; twice {
			return nil, fmt.Errorf("line %d: %s is a duplicate of line %d: remove one of them", s.Line, s.Name, first)
		}
		settings, lines[s.Name] = append(settings, s), s.Line
	}
	for _, m := range merged {
		more, err := settingsOf(m)
		if err != nil {
			return nil, err
		}
		for _, s := range more {
			if _, has := lines[s.Name]; !has {
				settings, lines[s.Name] = append(settings, s), s.Line
			}
		}
	}
	return settings, nil
}

func notSetting(n *yaml.Node) error {
	return fmt.Errorf("line %d is not a setting: write NAME: VALUE, with a space after the colon", n.Line)
}

// nameForm matches the keys that an error may print. Another key may be a mistyped line with a password.
var nameForm = regexp.MustCompile(`^[\w.-]{1,64}$`)

// Name returns the name of the setting for a key of the file or of the environment: client-addr for CLIENT_ADDR.
func Name(key string) string { return strings.ReplaceAll(strings.ToLower(key), "_", "-") }

func newSetting(key, value *yaml.Node) (s Setting, err error) {
	if !nameForm.MatchString(key.Value) {
		return s, notSetting(key)
	}
	s = Setting{Name: Name(key.Value), Line: key.Line}
	if value.Kind == yaml.SequenceNode {
		s.List = make([]string, len(value.Content))
		for i := 0; i < len(s.List) && err == nil; i++ {
			s.List[i], err = textOf(resolve(value.Content[i]))
		}
	} else {
		s.Text, err = textOf(value)
		s.Number = numberOf(value)
	}
	if err != nil {
		return s, fmt.Errorf("line %d: %s: %w", s.Line, s.Name, err)
	}
	return s, nil
}

func textOf(n *yaml.Node) (text string, err error) {
	switch {
	case n.Kind != yaml.ScalarNode:
		return "", errors.New("settings are not nested: begin each at the start of its line, and put a value with braces or a colon in quotes")
	case isNull(n):
		return "", errors.New("the setting has no value: give it one, in quotes if it is ~ or null, or begins with # or &")
	case n.Load(&text) != nil, text == "" && n.ShortTag() != "!!str":
		return "", errors.New("the value begins with !, which YAML takes for a tag: put it in quotes")
	}
	return text, nil
}

func numberOf(n *yaml.Node) string {
	var whole int64
	var fraction float64
	switch tag := n.ShortTag(); {
	case tag == "!!int" && n.Load(&whole) == nil:
		return strconv.FormatInt(whole, 10)
	case tag == "!!float" && n.Load(&fraction) == nil:
		return strconv.FormatFloat(fraction, 'f', -1, 64)
	}
	return ""
}
