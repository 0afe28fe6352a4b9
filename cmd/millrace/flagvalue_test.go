package main

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/resp"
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
		cmd, args, _ := rootCommand().Find(strings.Fields(line))
		if got := strings.Join(expandPaths(cmd, args), " "); got != want {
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
		args, err := joinSwitches(rootCommand(), strings.Fields(line))
		if got := strings.Join(args, " "); err == nil && got != cmp.Or(want, line) || err != nil && (want != unclear || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %q, %v; want %q", line, got, err, want)
		}
	}
}

// TestServerValuesAtEachDoor gives each setting as a flag, in the environment and in YAML.
func TestServerValuesAtEachDoor(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for _, c := range []struct {
		name, typed string
		ok          func(serverSettings) bool
	}{
		{"dead-after", "1w", func(s serverSettings) bool { return s.node.DeadAfter == 7*24*time.Hour }},
		{"pprof", "yes", func(s serverSettings) bool { return s.node.Pprof }},
		{"console", "no", func(s serverSettings) bool { return s.node.Console == "off" }},
		{"audit-log", "~/audit", func(s serverSettings) bool { return s.auditLog == "/the-home/audit" }},
		{"client-addr", "0.0.0.0", func(s serverSettings) bool { return s.node.ClientAddr == "0.0.0.0:6379" }},
		{"peer-addr", "::1", func(s serverSettings) bool { return s.node.PeerAddr == "[::1]:7947" }},
		{"gossip-addr", "[::1]", func(s serverSettings) bool { return s.node.GossipAddr == "[::1]:7946" }},
		{"http-addr", "localhost", func(s serverSettings) bool { return s.node.HTTPAddr == "localhost:9646" }},
		{"http-addr", "off", func(s serverSettings) bool { return s.node.HTTPAddr == "" }},
		{"join", "a, b:1,::1", func(s serverSettings) bool { return slices.Equal(s.node.Join, []string{"a:7946", "b:1", "[::1]:7946"}) }},
		{"advertise", "[::1]", func(s serverSettings) bool { return s.node.Advertise == "::1" }},
		{"advertise-client", "[::1]", func(s serverSettings) bool { return s.node.AdvertiseClient == "::1" }},
	} {
		check := func(door string, args []string, envs map[string]string, yaml string) {
			t.Run(c.name+" "+door, func(t *testing.T) {
				if s, err := load(t, args, envs, yaml); err != nil || !c.ok(s) {
					t.Errorf("%s: %+v, %v", c.typed, s.node, err)
				}
			})
		}
		check("flag", []string{"--" + c.name + "=" + c.typed}, nil, "")
		check("environment", nil, map[string]string{envPrefix + strings.ToUpper(strings.ReplaceAll(c.name, "-", "_")): c.typed}, "")
		check("YAML", nil, nil, c.name+`: "`+c.typed+`"`)
	}
}

// TestContextAsSaved uses a file of contexts that an editor of Windows has saved.
func TestContextAsSaved(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	config, _ := os.UserConfigDir()
	for path, text := range map[string]string{
		filepath.Join(home, "password"): "secret\r\n",
		filepath.Join(config, "millrace", "contexts.json"): "\ufeff" + `{"current": "a", "contexts":` + "\r\n" +
			`{"a": {"addr": "db1,::1", "tls": "yes", "password-file": "~/password"}}}`,
	} {
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(toolEnvPrefix+"TIMEOUT", "1d")
	var o operator
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	o.flags(fs)
	readTyped(fs)
	if err := o.check(fs); err != nil || o.addr != "db1:6379,[::1]:6379" || !o.secure.on || o.password != "secret" || o.timeout != 24*time.Hour {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestPlaceIsEchoed(t *testing.T) {
	addr := clientPort(t, "", func(words string) resp.Value {
		if words == "XINFO STREAM s" { // a time is a place only where IDs are times
			return resp.Array(resp.BulkString("last-generated-id"), resp.BulkString("1700000000000-0"))
		}
		return resp.OK
	})
	for typed, want := range map[string][2]string{
		"2026-01-02 03:04:05":       {"is 2026-01-02 03:04:05", "1767323044999-9223372036854775807"},
		"2026-01-02T05:04:05+02:00": {"is 2026-01-02 03:04:05", "1767323044999-9223372036854775807"},
		"1w":                        {" UTC\n", "-9223372036854775807"},
		"1767323045000-1":           {"", "1767323045000-1"},
		"start":                     {"", "0-0"},
	} {
		code, out, stderr := execute(t, "group", "create", "s", "g", "--dry-run", "--addr", addr, "--from", typed)
		if code != 0 || !strings.Contains(stderr, want[0]) || (stderr == "") != (want[0] == "") || !strings.Contains(out, want[1]) {
			t.Errorf("%s: code %d, %q, %q", typed, code, out, stderr)
		}
	}
}

func TestDatabaseIsNotIgnored(t *testing.T) {
	url := "redis://" + deadAddr + "/16"
	for _, args := range [][]string{
		{"stream", "list"}, {"status"}, {"bench"}, {"import", "--from", "rdb:x"}, {"export", filepath.Join(t.TempDir(), "a.rdb")},
	} {
		if code, _, stderr := execute(t, append(args, "--addr", url)...); code != exitUsage || !strings.Contains(stderr, "database 16") {
			t.Errorf("%v: code %d, %s", args, code, stderr)
		}
	}
}
