package settings

import (
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/cmd/millrace/internal/cli"
)

// TestServerValuesAtEachDoor gives each setting as a flag, in the environment and in YAML.
func TestServerValuesAtEachDoor(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	for _, c := range []struct {
		name, typed string
		ok          func(Server) bool
	}{
		{"dead-after", "1w", func(s Server) bool { return s.Node.DeadAfter == 7*24*time.Hour }},
		{"pprof", "yes", func(s Server) bool { return s.Node.Pprof }},
		{"console", "no", func(s Server) bool { return s.Node.Console == "off" }},
		{"audit-log", "~/audit", func(s Server) bool { return s.AuditLog == "/the-home/audit" }},
		{"client-addr", "0.0.0.0", func(s Server) bool { return s.Node.ClientAddr == "0.0.0.0:6379" }},
		{"peer-addr", "::1", func(s Server) bool { return s.Node.PeerAddr == "[::1]:7947" }},
		{"gossip-addr", "[::1]", func(s Server) bool { return s.Node.GossipAddr == "[::1]:7946" }},
		{"http-addr", "localhost", func(s Server) bool { return s.Node.HTTPAddr == "localhost:9646" }},
		{"http-addr", "off", func(s Server) bool { return s.Node.HTTPAddr == "" }},
		{"join", "a, b:1,::1", func(s Server) bool { return slices.Equal(s.Node.Join, []string{"a:7946", "b:1", "[::1]:7946"}) }},
		{"advertise", "[::1]", func(s Server) bool { return s.Node.Advertise == "::1" }},
		{"advertise-client", "[::1]", func(s Server) bool { return s.Node.AdvertiseClient == "::1" }},
	} {
		check := func(door string, args []string, envs map[string]string, yaml string) {
			t.Run(c.name+" "+door, func(t *testing.T) {
				if s, err := load(t, args, envs, yaml); err != nil || !c.ok(s) {
					t.Errorf("%s: %+v, %v", c.typed, s.Node, err)
				}
			})
		}
		check("flag", []string{"--" + c.name + "=" + c.typed}, nil, "")
		check("environment", nil, map[string]string{cli.EnvPrefix + strings.ToUpper(strings.ReplaceAll(c.name, "-", "_")): c.typed}, "")
		check("YAML", nil, nil, c.name+`: "`+c.typed+`"`)
	}
}
