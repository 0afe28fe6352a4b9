package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/textfile"
	"millrace/node"
	"millrace/stream/protocol"
)

// maxPoliciesFileBytes limits a file of rules for stream-policies, with its comments.
const maxPoliciesFileBytes = 256 << 10

// loadPolicies sets the rules for streams from stream-policies or stream-policies-file.
func loadPolicies(fs *pflag.FlagSet, c *node.Config) (err error) {
	c.StreamPolicies, c.StreamPoliciesGiven = fs.Lookup("stream-policies").Value.String(), fs.Changed("stream-policies")
	path := fs.Lookup("stream-policies-file").Value.String()
	switch {
	case path == "":
		c.StreamPolicies = withoutComments(c.StreamPolicies)
		if err := checkPolicies(c.StreamPolicies); err != nil {
			return cli.UsageError("stream-policies: %v", err)
		}
		return nil
	case c.StreamPolicies != "":
		return cli.UsageError("stream-policies-file: stream-policies is set too")
	}
	if c.StreamPolicies, err = ReadPolicies(path); err != nil {
		return cli.UsageError("stream-policies-file: %v", err)
	}
	c.StreamPoliciesGiven = true
	return nil
}

// ReadPolicies returns the rules of a file, which has one in each line, as the value of
// stream-policies. Lines that begin with # are comments.
func ReadPolicies(path string) (string, error) {
	text, err := textfile.Read(path, maxPoliciesFileBytes)
	if err != nil {
		return "", err
	}
	var rules []string
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || isComment(line) {
			continue
		}
		rules = append(rules, line)
		if err := checkPolicies(strings.Join(rules, "; ")); err != nil {
			return "", fmt.Errorf("%s: line %d: %w", path, i+1, err)
		}
	}
	return strings.Join(rules, "; "), nil
}

// checkPolicies returns the first fault in the rules of a setting or a file.
func checkPolicies(text string) error {
	return cmp.Or(protocol.CheckWrittenPolicies(text), node.CheckStreamPolicies(text))
}

func isComment(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }

func withoutComments(text string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), isComment), "\n")
}
