package main

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"millrace/internal/textfile"
	"millrace/node"
)

// maxPoliciesFileBytes limits a file of rules for stream-policies, with its comments.
const maxPoliciesFileBytes = 256 << 10

// loadPolicies sets the rules for streams from stream-policies or stream-policies-file.
func loadPolicies(fs *pflag.FlagSet, c *node.Config) (err error) {
	c.StreamPolicies, c.StreamPoliciesGiven = fs.Lookup("stream-policies").Value.String(), fs.Changed("stream-policies")
	path := fs.Lookup("stream-policies-file").Value.String()
	switch {
	case path == "":
		return nil
	case c.StreamPolicies != "":
		return usageError("stream-policies-file: stream-policies is set too")
	}
	if c.StreamPolicies, err = readPolicies(path); err != nil {
		return usageError("stream-policies-file: %v", err)
	}
	c.StreamPoliciesGiven = true
	return nil
}

// readPolicies returns the rules of a file, which has one in each line, as the value of
// stream-policies. Lines that begin with # are comments.
func readPolicies(path string) (string, error) {
	text, err := textfile.Read(path, maxPoliciesFileBytes)
	if err != nil {
		return "", err
	}
	var rules []string
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		rules = append(rules, line)
		if err := node.CheckStreamPolicies(strings.Join(rules, "; ")); err != nil {
			return "", fmt.Errorf("%s: line %d: %w", path, i+1, err)
		}
	}
	return strings.Join(rules, "; "), nil
}
