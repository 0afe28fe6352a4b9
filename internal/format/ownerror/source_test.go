package ownerror

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	errorText  = regexp.MustCompile(`"ERR ([^"]*)"`)
	namesLimit = regexp.MustCompile(`(?i)at most|more than|too (large|many|much|long)|(larger|longer) than`)
	// noJobMeets has the beginnings of the limits of commands that only Millrace has, or that are about the server.
	noJobMeets = []string{
		"XACKADD ", "XREPLAY ", "XSCHED ", "DELAY ", "COMPACT ",
		"Names of clients", "The clients of another node", "More than one node", "Too many connections are in MONITOR",
		"the step would go over",                 // only at feature level 3
		"Insufficient memory, failed allocating", // Redis has it too
	}
)

// TestEveryLimitIsListed fails for a new refusal that names a limit, until Of knows it. Otherwise a script that meets it would keep its pop.
func TestEveryLimitIsListed(t *testing.T) {
	found := 0
	for _, dir := range []string{"../../../state", "../../../router", "../../protocol/command"} {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			ofPartitions := strings.Contains(path, "partition_") || strings.Contains(path, "merged") // only database 0 has them
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || ofPartitions {
				return err
			}
			source, err := os.ReadFile(path)
			for _, m := range errorText.FindAllStringSubmatch(string(source), -1) {
				text := strings.Replace(m[1], "%s takes", "SPOP takes", 1)
				if !namesLimit.MatchString(text) || slices.ContainsFunc(noJobMeets, func(start string) bool { return strings.HasPrefix(text, start) }) {
					continue
				}
				if found++; Of([]byte("ERR "+text)) != Limit {
					t.Errorf("%s: %q is not listed", path, text)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found < len(limits) {
		t.Errorf("only %d limits were found in the source", found)
	}
}
