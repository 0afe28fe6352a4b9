package settings

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/node"
)

// load loads the settings of a server from command-line arguments, environment variables
// and the content of a YAML file. An empty content means no file.
func load(t *testing.T, args []string, envs map[string]string, yaml string) (Server, error) {
	t.Helper()
	for k, v := range envs {
		t.Setenv(k, v)
	}
	fs := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(fs)
	if yaml != "" {
		path := filepath.Join(t.TempDir(), "f.yaml")
		if err := os.WriteFile(path, []byte(yaml), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	if err := fs.Parse(append([]string{"--data", "d"}, args...)); err != nil {
		t.Fatal(err)
	}
	return Load(fs)
}

// TestPrecedence shows that a flag goes before the environment, the environment before the
// file, and the file before the defaults.
func TestPrecedence(t *testing.T) {
	def := node.DefaultConfig()
	for _, tc := range []struct {
		name                 string
		flag, env, yaml      string
		shards, replicas     int
		memory               int64
		pass, level, address string
	}{
		{"nothing", "", "", "", def.Shards, def.Replicas, def.MemoryBytes, "", "info", def.ClientAddr},
		{"file", "", "", "shards: 7\nreplicas: 5\nmemory: 268435456\nrequirepass: \"007\"\nlog-level: warn\nclient-addr: 127.0.0.1:1", 7, 5, 256 << 20, "007", "warn", "127.0.0.1:1"},
		{"environment over file", "", "8", "shards: 7\nreplicas: 5", 8, 5, def.MemoryBytes, "", "info", def.ClientAddr},
		{"flag over both", "9", "8", "shards: 7\nreplicas: 5", 9, 5, def.MemoryBytes, "", "info", def.ClientAddr},
		{"flag with the default value", strconv.Itoa(def.Shards), "8", "shards: 7", def.Shards, def.Replicas, def.MemoryBytes, "", "info", def.ClientAddr},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var args []string
			envs := map[string]string{}
			if tc.flag != "" {
				args = []string{"--shards", tc.flag}
			}
			if tc.env != "" {
				envs["MILLRACE_SHARDS"] = tc.env
			}
			s, err := load(t, args, envs, tc.yaml)
			if err != nil {
				t.Fatal(err)
			}
			c := s.Node
			if c.Shards != tc.shards || c.Replicas != tc.replicas || c.MemoryBytes != tc.memory || c.RequirePass != tc.pass || s.LogLevel != tc.level || c.ClientAddr != tc.address {
				t.Errorf("%+v %s", c, s.LogLevel)
			}
		})
	}
}

// TestJoinLists shows that every way to write a list gives the same value.
func TestJoinLists(t *testing.T) {
	want := "a:1 b:2"
	for name, tc := range map[string]struct {
		args []string
		envs map[string]string
		yaml string
	}{
		"flag":        {args: []string{"--join", "a:1,b:2"}},
		"two flags":   {args: []string{"--join", "a:1", "--join", "b:2"}},
		"environment": {envs: map[string]string{"MILLRACE_JOIN": "a:1,b:2"}},
		"YAML list":   {yaml: "join: [\"a:1\", \"b:2\"]"},
		"YAML text":   {yaml: "join: a:1,b:2"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := load(t, tc.args, tc.envs, tc.yaml)
			if got := strings.Join(s.Node.Join, " "); got != want || err != nil {
				t.Errorf("%q, %v", got, err)
			}
		})
	}
	if s, err := load(t, nil, map[string]string{"MILLRACE_JOIN": ""}, ""); len(s.Node.Join) != 0 || err != nil {
		t.Errorf("an empty list: %q, %v", s.Node.Join, err)
	}
}

// TestEnableFlush shows that commands which remove all data are off by default.
func TestEnableFlush(t *testing.T) {
	for name, tc := range map[string]struct {
		args []string
		envs map[string]string
		yaml string
		want bool
	}{
		"default":            {},
		"flag":               {args: []string{"--enable-flush"}, want: true},
		"environment":        {envs: map[string]string{"MILLRACE_ENABLE_FLUSH": "true"}, want: true},
		"file":               {yaml: "enable-flush: true", want: true},
		"flag over the file": {args: []string{"--enable-flush=false"}, yaml: "enable-flush: true"},
	} {
		t.Run(name, func(t *testing.T) {
			if s, err := load(t, tc.args, tc.envs, tc.yaml); err != nil || s.Node.EnableFlush != tc.want {
				t.Errorf("%v, %v", s.Node.EnableFlush, err)
			}
		})
	}
}

// TestConfigFromEnvironment shows that MILLRACE_CONFIG can name the file.
func TestConfigFromEnvironment(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f.yaml")
	if err := os.WriteFile(path, []byte("pprof: true\nhttp-addr: \"\""), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := load(t, nil, map[string]string{"MILLRACE_CONFIG": path, "MILLRACE_PPROF": "false", cli.PasswordEnv: "for millrace status"}, "")
	if err != nil || s.Node.Pprof || s.Node.HTTPAddr != "" {
		t.Errorf("%+v, %v", s.Node, err)
	}
}

func TestUsageErrors(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, []byte(" \n"), 0o600); err != nil {
		t.Fatal(err)
	}
	open := filepath.Join(t.TempDir(), "open")
	if err := os.WriteFile(open, []byte("sixteen bytes or more"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(open, 0o644); err != nil {
		t.Fatal(err)
	}
	shown := filepath.Join(t.TempDir(), "shown.yaml")
	if err := errors.Join(os.WriteFile(shown, []byte("requirepass: x"), 0o600), os.Chmod(shown, 0o644)); err != nil {
		t.Fatal(err)
	}
	second, third := filepath.Join(t.TempDir(), "second"), filepath.Join(t.TempDir(), "third")
	for path, content := range map[string]string{second: "sixteen bytes or more\nshort\n", third: "sixteen bytes or more\nsixteen bytes or more\n\nx"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, tc := range map[string]struct {
		args []string
		envs map[string]string
		yaml string
		want []string // in the error
	}{
		"unknown in the environment": {envs: map[string]string{"MILLRACE_SHARD": "1"}, want: []string{"environment", "shard"}},
		"unknown in the file":        {yaml: "shards: 1\nshrads: 2\nreplics: 1", want: []string{"f.yaml", "shrads in line 2 (did you mean shards?), replics in line 3 (did you mean replicas?)"}},
		"a setting of redis.conf":    {yaml: "maxmemory: 1gb", want: []string{"maxmemory in line 1 (did you mean memory?)"}},
		"nested in the file":         {yaml: "server:\n  shards: 1", want: []string{"line 1: server", "not nested"}},
		"help is not a setting":      {yaml: "help: true", want: []string{"help"}},
		"a file that names a file":   {yaml: "config: other.yaml", want: []string{"cannot name another"}},
		"invalid YAML":               {yaml: "shards: [", want: []string{"f.yaml"}},
		"no such file":               {args: []string{"--config", "/nowhere/f.yaml"}, want: []string{"/nowhere/f.yaml"}},
		"an invalid number":          {envs: map[string]string{"MILLRACE_SHARDS": "six"}, want: []string{`shards: "six" is not a whole number`}},
		"a fraction":                 {yaml: "replicas: 2.5", want: []string{"replicas"}},
		"a list for a text":          {yaml: "client-addr: [a]", want: []string{"client-addr", "list"}},
		"no value":                   {yaml: "memory:", want: []string{"memory", "no value"}},
		"an invalid boolean":         {envs: map[string]string{"MILLRACE_PPROF": "maybe"}, want: []string{`pprof: "maybe" is not true or false`}},
		"an invalid size":            {args: []string{"--memory", "lots"}, want: []string{"memory", "lots"}},
		"a size too small":           {args: []string{"--memory", "1MiB"}, want: []string{"memory", "below"}},
		"an invalid address":         {args: []string{"--client-addr", "here:there"}, want: []string{"client-addr", "here"}},
		"too many replicas":          {args: []string{"--replicas", "9"}, want: []string{"replicas"}},
		"no secret file":             {args: []string{"--cluster-secret-file", "/nowhere"}, want: []string{"cluster-secret-file", "/nowhere"}},
		"an empty secret":            {args: []string{"--cluster-secret-file", empty}, want: []string{"cluster-secret-file", "empty"}},
		"a short secret":             {args: []string{"--cluster-secret-file", secret}, want: []string{"cluster-secret-file", "5 bytes"}},
		"a short second secret":      {args: []string{"--cluster-secret-file", second}, want: []string{"cluster-secret-file", "second secret has 5 bytes"}},
		"three secrets":              {args: []string{"--cluster-secret-file", third}, want: []string{"cluster-secret-file", "more than two lines"}},
		"a secret for everybody":     {args: []string{"--cluster-secret-file", open}, want: []string{"cluster-secret-file", "0644", "chmod 600"}},
		"a password for everybody":   {args: []string{"--requirepass-file", open}, want: []string{"requirepass-file", "chmod 600"}},
		"settings with a password":   {args: []string{"--config", shown}, want: []string{"shown.yaml", "chmod 600", "requirepass"}},
		"two passwords":              {args: []string{"--requirepass", "x", "--requirepass-file", secret}, want: []string{"requirepass-file", "requirepass is set too"}},
		"a token for everybody":      {args: []string{"--http-token-file", open}, want: []string{"http-token-file", "chmod 600"}},
		"a short token":              {args: []string{"--requirepass", "x", "--http-token-file", secret}, want: []string{"http-token-file", "5 bytes"}},
		"a key for everybody":        {args: []string{"--tls-key-file", open}, want: []string{"tls-key-file", "chmod 600"}},
		"nodes with only a password": {args: []string{"--requirepass", "x", "--join", "127.0.0.1:7"}, want: []string{"requirepass", "cluster-secret-file"}},
		"beyond loopback":            {args: []string{"--peer-addr", ":7947"}, want: []string{"peer-addr", "loopback"}},
		"no directory":               {args: []string{"--data", ""}, want: []string{"--data"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := load(t, tc.args, tc.envs, tc.yaml)
			var ce *cli.CodeError
			if !errors.As(err, &ce) || ce.Code != cli.ExitUsage {
				t.Fatalf("%v: not a usage error", err)
			}
			for _, w := range tc.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%q is not in %q", w, err)
				}
			}
		})
	}
}

// TestServiceLinks shows that the variables of Kubernetes for Services named millrace and millrace-tls do not
// end the server, and that a setting with one of their names still counts.
func TestServiceLinks(t *testing.T) {
	links := map[string]string{
		"MILLRACE_SERVICE_HOST": "10.96.0.7", "MILLRACE_SERVICE_PORT": "6379", "MILLRACE_SERVICE_PORT_REDIS": "6379",
		"MILLRACE_PORT": "tcp://10.96.0.7:6379", "MILLRACE_PORT_6379_TCP": "tcp://10.96.0.7:6379", "MILLRACE_PORT_6379_TCP_ADDR": "10.96.0.7",
		"MILLRACE_TLS_SERVICE_HOST": "10.96.0.8", "MILLRACE_TLS_PORT": "tcp://10.96.0.8:6380",
	}
	if s, err := load(t, nil, links, ""); err != nil || s.Node.ClientAddr != node.DefaultConfig().ClientAddr {
		t.Errorf("with links: address %q, %v", s.Node.ClientAddr, err)
	}
	if s, err := load(t, nil, map[string]string{"MILLRACE_PORT": "7000"}, ""); err != nil || s.Node.ClientAddr != "127.0.0.1:7000" {
		t.Errorf("with a port: address %q, %v", s.Node.ClientAddr, err)
	}
}

func TestOptionalSettings(t *testing.T) {
	s, err := load(t, nil, map[string]string{
		"OPTIONAL_MILLRACE_AUTO_REPLACE": "true", "OPTIONAL_MILLRACE_OF_A_LATER_RELEASE": "1", "OPTIONAL_MILLRACE_SHARDS": "7", "MILLRACE_SHARDS": "8",
	}, "")
	if err != nil || !s.Node.AutoReplace || s.Node.Shards != 8 {
		t.Errorf("auto-replace %t, %d shards, %v", s.Node.AutoReplace, s.Node.Shards, err)
	}
}
