package configfile

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string][]Setting{
		"":                            nil,
		"# nothing\n---\n":            nil,
		"---\na: x\n...\n---\n# end":  {{Name: "a", Line: 2, Text: "x"}},
		"Client_Addr :\tx  ":          {{Name: "client-addr", Line: 1, Text: "x"}},
		"a: 007":                      {{Name: "a", Line: 1, Text: "007", Number: "7"}},
		"a: 1e9":                      {{Name: "a", Line: 1, Text: "1e9", Number: "1000000000"}},
		"a: '0x10'":                   {{Name: "a", Line: 1, Text: "0x10"}},
		"a: True":                     {{Name: "a", Line: 1, Text: "True"}},
		"a: 2026-01-02":               {{Name: "a", Line: 1, Text: "2026-01-02"}},
		"a: !!binary /w==":            {{Name: "a", Line: 1, Text: "\xff"}},
		`{"a": [], "b": ""}`:          {{Name: "a", Line: 1, List: []string{}}, {Name: "b", Line: 1}},
		"a: &x y\nb:\n- *x\n- 1.50":   {{Name: "a", Line: 1, Text: "y"}, {Name: "b", Line: 2, List: []string{"y", "1.50"}}},
		"<<: [{a: x, b: x}]\na: mine": {{Name: "a", Line: 2, Text: "mine"}, {Name: "b", Line: 1, Text: "x"}},
	} {
		if got, err := Parse(text); !reflect.DeepEqual(got, want) || err != nil {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

// TestRefusals also shows that no error has the password, which is hunter2.
func TestRefusals(t *testing.T) {
	bomb := "a0: &a0 [x]\n"
	for i := range 20 {
		bomb += fmt.Sprintf("a%d: &a%d [%s]\n", i+1, i+1, strings.Repeat(fmt.Sprintf("*a%d,", i), 30))
	}
	for text, want := range map[string]string{
		"data: x\n---\nmemory: 2GiB\n":        "line 2: a second YAML document",
		"data: x\nport: 1\nDATA: y":           "line 3: data is a duplicate of line 1",
		"data: x\n\tport: 1":                  "line 2 is indented with a tab",
		"join:\n\t- a":                        "line 2 is indented with a tab",
		"\tdata: x":                           "line 1 is indented with a tab",
		"data: x\n\x1a":                       "line 2 has a control character",
		"server:\n  shards: 1":                "line 1: server: settings are not nested",
		"data: ~":                             "line 1: data: the setting has no value",
		"```yaml\ndata: x\n```":               "line 1 is a code fence",
		"port: 1\ndata:\u00a0x\n":             "line 2 has a no-break space",
		"- data: x":                           "line 1 is not a setting",
		"port 7000\ndata: x":                  "near line 2",
		"requirepass:hunter2":                 "line 1 is not a setting",
		"requirepass=hunter2: x":              "line 1 is not a setting",
		"data: x\nrequirepass: *hunter2":      "line 2: a value begins with *",
		"# *hunter2\nrequirepass: *hunter2":   "line 2: a value begins with *",
		"requirepass: *hunter2/x":             "line 1: a value begins with *",
		"requirepass: !hunter2^":              "near line 1: this is not YAML (a tag is malformed)",
		"requirepass: !":                      "no value",
		"data: é\nrequirepass: \xff":          "near line 2: this is not YAML (invalid leading UTF-8 octet)",
		"a: 1\nrequirepass: 'hunter2\nb: 2\n": "near line 2",
		"a: 1\njoin: [x\nb: 2\nc: 3\n":        "near line 2",
		"a: 1\nb: 2\n- hunter2":               "near line 3",
		"requirepass: !hunter2":               "tag",
		"requirepass: !!int hunter2":          "tag",
		"requirepass: &hunter2":               "no value",
		"requirepass: #hunter2":               "no value",
		"requirepass: {hunter2}":              "quotes",
		"requirepass: @hunter2":               "near line 1",
		"a: &a [*a]":                          "more than 8 levels",
		"a: " + strings.Repeat("[", 100_000):  "more than 8 levels",
		bomb:                                  "more than 10000 names and values",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.40q: %v; want %s", text, err, want)
		}
	}
}

// advised returns the settings in the advice on a redis.conf, and the advice.
func advised(t *testing.T, conf string) (settings, advice string) {
	t.Helper()
	_, err := Parse(conf)
	if err == nil || !strings.HasPrefix(err.Error(), "this is a redis.conf") {
		t.Fatalf("%q: %v", conf, err)
	}
	_, advice, _ = strings.Cut(err.Error(), "\n")
	all, err := Parse(advice)
	if err != nil {
		t.Fatalf("%s\n%v", advice, err)
	}
	for _, s := range all {
		settings += " " + s.Name + "=" + s.Text
	}
	return settings[1:], advice
}

func TestRedisConf(t *testing.T) {
	for _, tc := range []struct{ conf, settings, remark string }{
		{
			"bind 127.0.0.1\nport 7000\nrequirepass hunter2\nappendonly yes\ndir ./redis\n",
			"data=./redis client-addr=127.0.0.1:7000 requirepass-file=./password", "# Unnecessary:\n#   appendonly: every write",
		},
		{
			"# Redis\n\n  BIND 127.0.0.1 -::1 10.0.0.1\nport 1\nPort\t2\ndir \"/a b: c\"\nmaxmemory 2gb\nloglevel WARNING\nmasterauth hunter2\nfrobnicate hunter2",
			"data=/a b: c client-addr=10.0.0.1:2 memory=2gb log-level=warn", "# No equivalent:\n#   frobnicate",
		},
		{
			"bind ::1\nport 0\ntls-port 6380\ntls-cert-file a.crt\ntls-key-file-pass hunter2\ntls-cluster yes\nmaxmemory 0\nuser ann on >hunter2",
			"data=./data client-addr=[::1]:6379 port=0 tls-port=6380 tls-cert-file=a.crt peer-tls=yes", "user: millrace acl load",
		},
		{
			"bind * -::*\nsave 900 1\nsave \"\"\ncluster-announce-ip 10.0.0.1\ncluster-announce-port 7001\nrequirepass \"hunter2: x",
			"data=./data client-addr=0.0.0.0:6379 requirepass-file=./password advertise-client=10.0.0.1:7001", "#   save: all data",
		},
	} {
		settings, advice := advised(t, tc.conf)
		if settings != tc.settings || !strings.Contains(advice, tc.remark) || strings.Contains(advice, "hunter2") {
			t.Errorf("%q gives %s\n%s", tc.conf, settings, advice)
		}
	}
}

// FuzzParse checks that names are unique, and that the advice on a redis.conf is a valid file.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"a: 1\nB: [x, &y z, *y]\n<<: {c: d}\n---\n", "bind ::1 *\ndir \"a\\n\"\nsave 1 1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if redisDirectives(text) != nil {
			advised(t, text)
			return
		}
		settings, _ := Parse(text)
		seen := map[string]bool{}
		for _, s := range settings {
			if seen[s.Name] || s.Name != Name(s.Name) || s.Line < 1 {
				t.Fatalf("%+v", settings)
			}
			seen[s.Name] = true
		}
	})
}

func TestUserLinesNamesFalseSpaces(t *testing.T) {
	for text, want := range map[string]string{
		"port 6379\nuser\u00a0ann on":               "line 2 has a no-break space",
		"# le\u00a0port\nport\u00a06379\nuser a on": "line 2 has a no-break space",
		"port 6379\n\n\ufeffuser ann on":            "line 3 has an invisible character (U+FEFF)",
		"port 6379\nuser\u3000ann on":               "line 2 has an unusual space (U+3000)",
		"port 6379\n\u2060user ann on":              "line 2 has an invisible character (U+2060)",
	} {
		if _, err := UserLines(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+q: %v; want %s", text, err, want)
		}
	}
	const aclFile = "user\u00a0ann on" // the parser of ACL files names this one
	if got, err := UserLines(aclFile); got != aclFile || err != nil {
		t.Errorf("%+q, %v", got, err)
	}
}
