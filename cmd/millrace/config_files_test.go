package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/configfile"
	"millrace/node"
)

// privateFile returns the path of a new file that only its owner can read.
func privateFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// savedForms returns text as different programs save it.
func savedForms(text string) map[string]string {
	wide := func(order binary.AppendByteOrder, text string) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"plain": text, "no last line end": strings.TrimSuffix(text, "\n"), "CRLF": crlf, "CR": strings.ReplaceAll(text, "\n", "\r"), "BOM": "\ufeff" + crlf,
		"UTF-16LE": wide(binary.LittleEndian, "\ufeff"+crlf), "UTF-16BE": wide(binary.BigEndian, "\ufeff"+text),
	}
}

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
						t.Setenv(envPrefix+strings.ToUpper(strings.ReplaceAll(name, "-", "_")), value)
					case "file":
						args = append(args, "--config", privateFile(t, name+": "+value))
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
	serverFlags(fs)
	if err := fs.Parse(args); err != nil {
		return node.Config{}, err
	}
	s, err := loadServerSettings(fs)
	return s.node, err
}

func TestSavedSettings(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for form, saved := range savedForms("---\n# Zoë's node\nData: ~/millrace\n\nmemory: 1gb\nENABLE_FLUSH: yes\n---\n") {
		if c, err := configOf("--config", privateFile(t, saved)); c.DataDir != "/the-home/millrace" || c.MemoryBytes != 1<<30 || !c.EnableFlush || err != nil {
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
		for form, saved := range savedForms(text) {
			if _, err := configOf("--config", privateFile(t, saved)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%.30q, %s: %v", text, form, err)
			}
		}
	}
	if _, err := configOf("--config", privateFile(t, "port: 1\ndata: Zo\xeb\n")); err == nil || !strings.Contains(err.Error(), "line 2: the text is not UTF-8") {
		t.Errorf("Latin-1: %v", err)
	}
}

func TestSavedPasswords(t *testing.T) {
	const password = "correct-horse-battery-staple-42"
	for form, saved := range savedForms(password + "\n") {
		path := privateFile(t, saved)
		c, err := configOf("--data=d", "--requirepass-file", path, "--http-token-file", path)
		if c.RequirePass != password || c.HTTPToken != password || c.SecondPass != strings.TrimSpace(saved) || err != nil {
			t.Errorf("%s: %q, %q, %q, %v", form, c.RequirePass, c.HTTPToken, c.SecondPass, err)
		}
	}
}

func TestSavedUsers(t *testing.T) {
	for form, saved := range savedForms("user default off\nuser ann on >pässword\n") {
		if users, err := readUsers(privateFile(t, saved)); len(users) != 2 || !users[1].Accepts([]byte("pässword")) || err != nil {
			t.Errorf("%s: %v, %v", form, users, err)
		}
	}
}

// TestSavedClusterSecrets shows that a file gives the secret that release 1.2.0 derives from it,
// and that the server and secret rotate agree.
func TestSavedClusterSecrets(t *testing.T) {
	const secret, next = "sixteen bytes or more", "the next secret of all"
	const random = "\xff\xfe\x80\x01\r\x00\xc3 random \xd8\x07 bytes"
	for _, tc := range []struct {
		saved, want string
		warns       bool
	}{
		{secret + "\r\n" + next + "\r\n", secret + "\n" + next, false},
		{"\ufeff" + secret + "\r\n", "\ufeff" + secret, true},
		{"\ufeff" + secret + "\n" + next, "\ufeff" + secret + "\n" + next, true},
		{secret + "\n", secret, false},
		{random, random, true},
		{random[2:] + " of Zo\xeb\n", random[2:] + " of Zo\xeb", false},
		{savedForms(secret + "\n" + next + "\n")["UTF-16LE"], secret + "\n" + next, false},
		{"\xff\xfea\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00", "\xff\xfea\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00", true},
		{"\xfe\xff\x00a\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00\n", "\xfe\xff\x00a\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00", true},
		{savedForms(secret + "\n")["UTF-16LE"], secret, false},
	} {
		path := privateFile(t, tc.saved)
		c, err := configOf("--data=d", "--cluster-secret-file", path)
		if got := strings.TrimSuffix(string(c.Secret)+"\n"+string(c.SecondSecret), "\n"); got != tc.want || err != nil {
			t.Errorf("%q: %q, %v", tc.saved, got, err)
		}
		if lines, err := readSecrets(path); strings.Join(lines, "\n") != tc.want || err != nil {
			t.Errorf("%q in secret rotate: %q, %v", tc.saved, lines, err)
		}
		var stderr strings.Builder
		code := run(t.Context(), []string{"config", "check", "--data=d", "--cluster-secret-file", path}, &stderr, &stderr)
		if code != exitOK || strings.Contains(stderr.String(), "byte order mark") != tc.warns {
			t.Errorf("%q: exit code %d, %s", tc.saved, code, &stderr)
		}
	}
}

// TestFilesThatAreNoText shows that each refusal names the file and the cause.
func TestFilesThatAreNoText(t *testing.T) {
	unmarked := savedForms("sixteen bytes or more\n")["UTF-16LE"][2:]
	for _, flag := range []string{"--config", "--requirepass-file", "--http-token-file", "--stream-policies-file", "--cluster-secret-file"} {
		for saved, cause := range map[string]string{unmarked: "UTF-16 without a byte order mark", "Zo\xeb\n": "Latin-1"} {
			path := privateFile(t, saved)
			if _, err := configOf("--data=d", flag, path); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s with %q: %v", flag, saved, err)
			}
		}
	}
}

func TestPoliciesSetting(t *testing.T) {
	const one, two = "log:* TRIM-MAXAGE 30d", "job:* TRIM-MAXLEN 0"
	for form, saved := range savedForms("# ours\n" + one + "\n\n  " + two + "\n") {
		if c, err := configOf("--data=d", "--stream-policies-file", privateFile(t, saved)); c.StreamPolicies != one+"; "+two || !c.StreamPoliciesGiven || err != nil {
			t.Errorf("%s: %q, %v", form, c.StreamPolicies, err)
		}
	}
	for yaml, want := range map[string]string{
		one + "; " + two: one + "; " + two, "\n- " + one + "\n- " + two: one + "\n" + two, "|-\n  " + one + "\n  " + two: one + "\n" + two, "[]": "",
		"|-\n  # ours\n  " + one + "\n    # jobs\n  " + two: one + "\n" + two, "x TRIM-MAXAGE OFF": "x TRIM-MAXAGE OFF", "x TRIM-MAXAGE 90 s": "x TRIM-MAXAGE 90 s",
	} {
		if s, err := load(t, nil, nil, "stream-policies: "+yaml); s.node.StreamPolicies != want || !s.node.StreamPoliciesGiven || err != nil {
			t.Errorf("%q: %q, %v", yaml, s.node.StreamPolicies, err)
		}
	}
	bad := privateFile(t, one+"\n\njob:* TRIM-MAXLEN many")
	for want, args := range map[string][]string{
		"line 3: rule 2: TRIM-MAXLEN":                 {"--stream-policies-file", bad},
		"stream-policies: rule 1":                     {"--stream-policies", "log:*"},
		"write 86400s for seconds, or 86400ms":        {"--stream-policies", "log:* TRIM-MAXAGE 86400"},
		"line 2: rule 2: TRIM-MAXAGE 60 needs a unit": {"--stream-policies-file", privateFile(t, one+"\nx TRIM-MAXLEN 5 trim-maxage '60'")},
		`"max-age" is not an option; the options are`: {"--stream-policies", "log:* max-age 7d"},
		"is set too": {"--stream-policies", one, "--stream-policies-file", bad},
	} {
		if _, err := load(t, args, nil, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", args, err)
		}
	}
	if s, err := load(t, nil, map[string]string{"MILLRACE_STREAM_POLICIES": one}, ""); s.node.StreamPolicies != one || err != nil {
		t.Errorf("environment: %q, %v", s.node.StreamPolicies, err)
	}
}

func TestHTTPOff(t *testing.T) {
	for _, value := range []string{"off", "no", "false", "False", `""`} {
		if c, err := configOf("--data=d", "--config", privateFile(t, "http-addr: "+value)); c.HTTPAddr != "" || err != nil {
			t.Errorf("%s: %q, %v", value, c.HTTPAddr, err)
		}
	}
}

func TestUsersOfRedisConf(t *testing.T) {
	users, err := readUsers(privateFile(t, "bind 127.0.0.1\nuser ann on \">secret\" \"(~a +xadd)\"\nsave \"\"\nuser bob off\n"))
	if len(users) != 2 || !users[0].Accepts([]byte("secret")) || err != nil {
		t.Errorf("%v, %v", users, err)
	}
	for text, want := range map[string]string{
		"port 1\n\nuser ann +@raed\n":        `line 3: user "ann": rule 1`,
		"port 1\nuser ann \">hunter2 on\"\n": "line 2: a quote",
		"user ann on\nusr bob on\n":          "line 2: it must begin",
		"port 1\n":                           "has no users",
	} {
		if _, err := readUsers(privateFile(t, text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
