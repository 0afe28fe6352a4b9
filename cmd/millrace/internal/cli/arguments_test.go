package cli_test

import (
	"cmp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/cluster"
	"millrace/cmd/millrace/internal/data"
	"millrace/cmd/millrace/internal/observe"
	"millrace/cmd/millrace/internal/repair"
	"millrace/cmd/millrace/internal/server"
	"millrace/cmd/millrace/internal/transfer"
)

// tree returns the real verbs that these tests name, because their usage lines decide how arguments are read.
func tree() *cobra.Command {
	return cli.Root(cli.NewSection("Verbs:", server.Command(), observe.StatusCommand(), data.StreamCommand(),
		cluster.Command(), cluster.ACLCommand(), cluster.ConfigCommand(), transfer.BackupCommand(), transfer.ExportCommand(),
		repair.DebugCommand(), repair.RecoverCommand(), repair.VerifyCommand()))
}

func TestPathArguments(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for line, want := range map[string]string{
		"backup restore ~/a ~/b":        "/the-home/a /the-home/b",
		"backup list s3://b/~/a":        "s3://b/~/a",
		"export ~/a.rdb":                "/the-home/a.rdb",
		"debug bundle ~/a":              "/the-home/a",
		"recover plan ~/a ~/b":          "/the-home/a /the-home/b",
		"cluster secret rotate ~/a ~/b": "/the-home/a /the-home/b",
		"acl set ann ~/a":               "ann ~/a",
		"stream delete ~":               "~",
	} {
		cmd, args, _ := tree().Find(strings.Fields(line))
		if got := strings.Join(cli.ExpandPaths(cmd, args), " "); got != want {
			t.Errorf("%s: %q; want %q", line, got, want)
		}
	}
}

func TestSwitchWithSpace(t *testing.T) {
	const same, unclear = "", "two meanings"
	for line, want := range map[string]string{
		"server --pprof yes --data d":         "server --pprof=yes --data d",
		"server --pprof 0":                    "server --pprof=0",
		"stream delete s --yes no":            "stream delete s --yes=no",
		"stream delete --dry-run OFF s":       "stream delete --dry-run=OFF s",
		"status -o json --wait true --tls no": "status -o json --wait=true --tls=no",
		"stream delete --yes no":              same, // the stream is called no
		"stream delete --yes -- no":           same,
		"stream trim s --yes 0":               same,
		"verify --deep 1":                     same,
		"acl set ann --yes on":                same,
		"cluster upgrade auto --yes on":       same,
		"status --user --tls yes":             same,
		"stream remove s 1-1 --yes false":     unclear,
		"config get --all no":                 unclear,
	} {
		args, err := cli.JoinSwitches(tree(), strings.Fields(line))
		if got := strings.Join(args, " "); err == nil && got != cmp.Or(want, line) || err != nil && (want != unclear || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %q, %v; want %q", line, got, err, want)
		}
	}
}
