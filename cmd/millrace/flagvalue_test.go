package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
)

// TestEveryFlagReadsTypedValues walks all commands, so that it also covers a flag that is added later.
func TestEveryFlagReadsTypedValues(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	const refused = ""
	forms := map[string]map[string]string{
		"duration": {"1h30m": "1h30m0s", "1.5h": "1h30m0s", "7d": "168h0m0s", "1w": "168h0m0s", "0": "0s", "6M": refused, "5": refused},
		"bool":     {"yes": "true", "No": "false", "on": "true", "off": "false", "true": "true", "0": "false", "maybe": refused},
		"path":     {"~/x": "/the-home/x", "~": "/the-home", "a/~/x": "a/~/x"},
	}
	seen := map[string]int{}
	for todo := []*cobra.Command{rootCommand()}; len(todo) > 0; todo = append(todo[1:], todo[0].Commands()...) {
		todo[0].Flags().VisitAll(func(f *pflag.Flag) {
			kind := f.Value.Type()
			isPath := strings.HasSuffix(f.Name, "-file") || strings.HasSuffix(f.Name, "dir") || strings.HasSuffix(f.Name, "cert") ||
				slices.Contains([]string{"data", "config", "spool", "identity", "plan", "audit-log", "from-backup", "from-key"}, f.Name)
			if isPath {
				kind = "path"
			}
			seen[kind]++
			for typed, want := range forms[kind] {
				if err := f.Value.Set(typed); (err != nil) != (want == refused) || err == nil && f.Value.String() != want {
					t.Errorf("%s --%s=%s is %s, %v; want %q", todo[0].CommandPath(), f.Name, typed, f.Value, err, want)
				}
			}
		})
	}
	for kind := range forms {
		if seen[kind] == 0 {
			t.Errorf("no flag is a %s", kind)
		}
	}
}

func TestFlagValues(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for _, c := range []struct{ command, flag, typed, want string }{
		{"backup create", "rate", "4", "4"},
		{"backup create", "rate", "0", "0"},
		{"backup create", "rate", "+4", "4"},
		{"backup create", "rate", "4 /s", "4"},
		{"backup create", "rate", "0.5", "524288B"},
		{"backup archive", "rate", "1gb", "1024"},
		{"export", "rate", "100M", "100000000B"},
		{"verify", "rate", "8 MiB/s", "8"},
		{"verify", "rate", "fast", ""},
		{"bench", "size", "100", "100"},
		{"bench", "size", "1k", "1000"},
		{"bench", "size", "1.5KiB", "1536"},
		{"bench", "size", "-1", ""},
		{"server", "peer-tls", "true", "yes"},
		{"server", "http-tls", "off", "no"},
		{"server", "tls-auth-clients", "optional", "optional"},
		{"server", "console", "no", "off"},
		{"import", "from", "rdb:~/dump.rdb", "rdb:/the-home/dump.rdb"},
		{"import", "from", "dir:~/a,~/b", "dir:/the-home/a,/the-home/b"},
		{"import", "from", "~/all.jsonl", "/the-home/all.jsonl"},
		{"import", "from", "redis://old:6379/1", "redis://old:6379/1"},
	} {
		cmd, _, _ := rootCommand().Find(strings.Fields(c.command))
		err := cmd.Flags().Set(c.flag, c.typed)
		if got := cmd.Flag(c.flag).Value.String(); (err != nil) != (c.want == "") || err == nil && got != c.want {
			t.Errorf("%v: %q, %v", c, got, err)
		}
	}
}

func TestDatabaseIsNotIgnored(t *testing.T) {
	url := "redis://" + clitest.DeadAddr + "/16"
	for _, args := range [][]string{
		{"stream", "list"}, {"status"}, {"bench"}, {"import", "--from", "rdb:x"}, {"export", filepath.Join(t.TempDir(), "a.rdb")},
	} {
		if code, _, stderr := execute(t, append(args, "--addr", url)...); code != cli.ExitUsage || !strings.Contains(stderr, "database 16") {
			t.Errorf("%v: code %d, %s", args, code, stderr)
		}
	}
}
