package settings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/cmd/millrace/internal/configfile"
	"millrace/node"
)

// TestSettingValues takes each kind of value through a flag, the environment and the file.
func TestSettingValues(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	fields := map[string]func(node.Config) string{
		"memory":               func(c node.Config) string { return fmt.Sprint(c.MemoryBytes) },
		"ballast":              func(c node.Config) string { return fmt.Sprint(c.BallastBytes) },
		"large-rate":           func(c node.Config) string { return fmt.Sprint(c.LargeRate) },
		"leader-timeout":       func(c node.Config) string { return c.LeaderTimeout.String() },
		"dead-after":           func(c node.Config) string { return c.DeadAfter.String() },
		"enable-flush":         func(c node.Config) string { return fmt.Sprint(c.EnableFlush) },
		"console":              func(c node.Config) string { return c.Console },
		"shards":               func(c node.Config) string { return fmt.Sprint(c.Shards) },
		"requirepass":          func(c node.Config) string { return c.RequirePass },
		"mirror-password-file": func(c node.Config) string { return c.MirrorPasswordFile },
	}
	const refused = "refused"
	for name, values := range map[string]map[string]string{
		"memory":               {"1gb": "1073741824", "1G": "1000000000", "1.5 GiB": "1610612736", "512Mi": "536870912", "268435456": "268435456", "lots": refused, "-1G": refused},
		"ballast":              {"0": "0", "2k": "2000", "7B": "7"},
		"large-rate":           {"4mb": "4194304", "4MiB": "4194304", "4M/s": "4000000"},
		"leader-timeout":       {"1500ms": "1.5s", "0": refused, "2": refused},
		"dead-after":           {"1h30m": "1h30m0s", "1.5h": "1h30m0s", "7d": "168h0m0s", "1w": "168h0m0s", "0": "0s", "6M": refused, "90": refused},
		"enable-flush":         {"yes": "true", "no": "false", "True": "true", "OFF": "false", "1": "true", "maybe": refused},
		"console":              {"off": "off", "false": "off", "yes": "on", "Read-Only": "read-only"},
		"shards":               {"16": "16", "0x10": "16", "2.5": refused},
		"requirepass":          {"007": "007", "1e3": "1e3", "12345678901234567890123": "12345678901234567890123", "True": "True", "~/x": "~/x"},
		"mirror-password-file": {"~/password": "/the-home/password", "2026": "2026"},
	} {
		for value, want := range values {
			for _, source := range []string{"flag", "environment", "file"} {
				t.Run(name+"="+value+" in "+source, func(t *testing.T) {
					args := []string{"--data=d"}
					switch source {
					case "flag":
						args = append(args, "--"+name+"="+value)
					case "environment":
						t.Setenv(cli.EnvPrefix+strings.ToUpper(strings.ReplaceAll(name, "-", "_")), value)
					case "file":
						args = append(args, "--config", clitest.PrivateFile(t, name+": "+value))
					}
					got := refused
					c, err := configOf(args...)
					if err == nil {
						got = fields[name](c)
					}
					if got != want || err != nil && !strings.Contains(err.Error(), name) {
						t.Errorf("%s, %v; want %s", got, err, want)
					}
				})
			}
		}
	}
}

func configOf(args ...string) (node.Config, error) {
	fs := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(fs)
	if err := fs.Parse(args); err != nil {
		return node.Config{}, err
	}
	s, err := Load(fs)
	return s.Node, err
}

func TestSavedSettings(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for form, saved := range clitest.SavedForms("---\n# Zoë's node\nData: ~/millrace\n\nmemory: 1gb\nENABLE_FLUSH: yes\n---\n") {
		if c, err := configOf("--config", clitest.PrivateFile(t, saved)); c.DataDir != "/the-home/millrace" || c.MemoryBytes != 1<<30 || !c.EnableFlush || err != nil {
			t.Errorf("%s: %q, %d, %t, %v", form, c.DataDir, c.MemoryBytes, c.EnableFlush, err)
		}
	}
	for text, want := range map[string]string{
		"data: x\n---\nmemory: 2GiB\n":                     "line 2: a second YAML document",
		"data: x\nshards: many\n":                          "shards in line 2",
		"bind 127.0.0.1\nport 7000\nrequirepass hunter2\n": "\nclient-addr: 127.0.0.1:7000\n",
		"data: x\nrequirepass: [hunter2]\n":                "quotes",
		strings.Repeat("#", configfile.MaxBytes+1):         "too large",
	} {
		for form, saved := range clitest.SavedForms(text) {
			if _, err := configOf("--config", clitest.PrivateFile(t, saved)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%.30q, %s: %v", text, form, err)
			}
		}
	}
	if _, err := configOf("--config", clitest.PrivateFile(t, "port: 1\ndata: Zo\xeb\n")); err == nil || !strings.Contains(err.Error(), "line 2: the text is not UTF-8") {
		t.Errorf("Latin-1: %v", err)
	}
}

func TestSavedPasswords(t *testing.T) {
	const password = "correct-horse-battery-staple-42"
	for form, saved := range clitest.SavedForms(password + "\n") {
		path := clitest.PrivateFile(t, saved)
		c, err := configOf("--data=d", "--requirepass-file", path, "--http-token-file", path)
		if c.RequirePass != password || c.HTTPToken != password || c.SecondPass != strings.TrimSpace(saved) || err != nil {
			t.Errorf("%s: %q, %q, %q, %v", form, c.RequirePass, c.HTTPToken, c.SecondPass, err)
		}
	}
}

// TestFilesThatAreNoText shows that each refusal names the file and the cause.
func TestFilesThatAreNoText(t *testing.T) {
	unmarked := clitest.SavedForms("sixteen bytes or more\n")["UTF-16LE"][2:]
	cut := "\xff\xfe" + unmarked[:5]
	for _, flag := range []string{"--config", "--requirepass-file", "--http-token-file", "--stream-policies-file", "--cluster-secret-file"} {
		for saved, cause := range map[string]string{unmarked: "UTF-16 without a byte order mark", "Zo\xeb\n": "Latin-1", cut: "half a character"} {
			if saved == unmarked && flag == "--cluster-secret-file" {
				continue // TestSavedClusterSecrets shows that it is accepted
			}
			path := clitest.PrivateFile(t, saved)
			if _, err := configOf("--data=d", flag, path); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s with %q: %v", flag, saved, err)
			}
		}
	}
}

func TestPoliciesSetting(t *testing.T) {
	const one, two = "log:* TRIM-MAXAGE 30d", "job:* TRIM-MAXLEN 0"
	for form, saved := range clitest.SavedForms("# ours\n" + one + "\n\n  " + two + "\n") {
		if c, err := configOf("--data=d", "--stream-policies-file", clitest.PrivateFile(t, saved)); c.StreamPolicies != one+"; "+two || !c.StreamPoliciesGiven || err != nil {
			t.Errorf("%s: %q, %v", form, c.StreamPolicies, err)
		}
	}
	for yaml, want := range map[string]string{
		one + "; " + two: one + "; " + two, "\n- " + one + "\n- " + two: one + "\n" + two, "|-\n  " + one + "\n  " + two: one + "\n" + two, "[]": "",
		"|-\n  # ours\n  " + one + "\n    # jobs\n  " + two: one + "\n" + two, "x TRIM-MAXAGE OFF": "x TRIM-MAXAGE OFF", "x TRIM-MAXAGE 90 s": "x TRIM-MAXAGE 90 s",
	} {
		if s, err := load(t, nil, nil, "stream-policies: "+yaml); s.Node.StreamPolicies != want || !s.Node.StreamPoliciesGiven || err != nil {
			t.Errorf("%q: %q, %v", yaml, s.Node.StreamPolicies, err)
		}
	}
	bad := clitest.PrivateFile(t, one+"\n\njob:* TRIM-MAXLEN many")
	for want, args := range map[string][]string{
		"line 3: rule 2: TRIM-MAXLEN":                 {"--stream-policies-file", bad},
		"stream-policies: rule 1":                     {"--stream-policies", "log:*"},
		"write 86400s for seconds, or 86400ms":        {"--stream-policies", "log:* TRIM-MAXAGE 86400"},
		"line 2: rule 2: TRIM-MAXAGE 60 needs a unit": {"--stream-policies-file", clitest.PrivateFile(t, one+"\nx TRIM-MAXLEN 5 trim-maxage '60'")},
		`"max-age" is not an option; the options are`: {"--stream-policies", "log:* max-age 7d"},
		"is set too": {"--stream-policies", one, "--stream-policies-file", bad},
	} {
		if _, err := load(t, args, nil, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", args, err)
		}
	}
	if s, err := load(t, nil, map[string]string{"MILLRACE_STREAM_POLICIES": one}, ""); s.Node.StreamPolicies != one || err != nil {
		t.Errorf("environment: %q, %v", s.Node.StreamPolicies, err)
	}
}

func TestHTTPOff(t *testing.T) {
	for _, value := range []string{"off", "no", "false", "False", `""`} {
		if c, err := configOf("--data=d", "--config", clitest.PrivateFile(t, "http-addr: "+value)); c.HTTPAddr != "" || err != nil {
			t.Errorf("%s: %q, %v", value, c.HTTPAddr, err)
		}
	}
}
