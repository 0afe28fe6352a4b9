package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/secure"
)

// goodConfig returns a configuration that Validate accepts.
func goodConfig() Config {
	c := DefaultConfig()
	c.DataDir = "data"
	return c
}

// testSecret has the least length of a secret.
var testSecret = []byte("sixteen bytes of")

// validateCases change one setting of goodConfig. want is the part of the error that names
// the setting; it is empty if the configuration stays valid.
var validateCases = []struct {
	name   string
	change func(*Config)
	want   string
}{
	{"no directory", func(c *Config) { c.DataDir = "" }, "data:"},
	{"no port", func(c *Config) { c.ClientAddr = "127.0.0.1" }, "client-addr:"},
	{"no client address", func(c *Config) { c.ClientAddr = "" }, "client-addr:"},
	{"port name", func(c *Config) { c.ClientAddr = "127.0.0.1:redis" }, "client-addr:"},
	{"port too great", func(c *Config) { c.PeerAddr = "127.0.0.1:65536" }, "peer-addr:"},
	{"negative port", func(c *Config) { c.GossipAddr = "127.0.0.1:-1" }, "gossip-addr:"},
	{"IPv6 without brackets", func(c *Config) { c.HTTPAddr = "::1:80" }, "http-addr:"},
	{"IPv6", func(c *Config) { c.PeerAddr = "[::1]:0" }, ""},
	{"no HTTP", func(c *Config) { c.HTTPAddr = "" }, ""},
	{"clients on all interfaces", func(c *Config) { c.ClientAddr = "0.0.0.0:6379" }, ""},
	{"join without port", func(c *Config) { c.Join = []string{"a:1", "b"} }, "join:"},
	{"join of port 0", func(c *Config) { c.Join = []string{"a:0"} }, "join:"},
	{"join an empty address", func(c *Config) { c.Join = []string{""} }, "join:"},
	{"advertise with port", func(c *Config) { c.Advertise = "host:6379" }, "advertise:"},
	{"advertise all interfaces", func(c *Config) { c.Advertise = "0.0.0.0" }, "advertise:"},
	{"advertise a URL", func(c *Config) { c.Advertise = "http://host" }, "advertise:"},
	{"advertise an IPv6", func(c *Config) { c.Advertise = "fd00::2" }, ""},
	{"advertise a name", func(c *Config) { c.Advertise = "node-1.millrace_svc.local" }, ""},
	{"clients by port", func(c *Config) { c.AdvertiseClient = ":7001" }, ""},
	{"clients by port 0", func(c *Config) { c.AdvertiseClient = "host:0" }, "advertise-client:"},
	{"clients by a port's name", func(c *Config) { c.AdvertiseClient = "host:redis" }, "advertise-client:"},
	{"clients by all interfaces", func(c *Config) { c.AdvertiseClient = "0.0.0.0:7001" }, "advertise-client:"},
	{"clients by a URL", func(c *Config) { c.AdvertiseClient = "redis://host:1" }, "advertise-client:"},
	{"advertise too long", func(c *Config) { c.Advertise = strings.Repeat("a", 254) }, "advertise:"},
	{"keys of a shard", func(c *Config) { c.KeyspaceScope = "shard" }, "keyspace-scope:"},
	{"a hasty election", func(c *Config) { c.LeaderTimeout = 300 * time.Millisecond }, "leader-timeout:"},
	{"a trickle of large commands", func(c *Config) { c.LargeRate = 1000 }, "large-rate:"},
	{"a relative bucket", func(c *Config) { c.Tier = "data-cold/" }, ""},
	{"a bucket in the data", func(c *Config) { c.Tier = "./data/cold" }, "tier:"},
	{"the data as the bucket", func(c *Config) { c.Tier, c.DataDir = "file:///srv/m/", "/srv/m" }, "tier:"},
	{"the data in the bucket", func(c *Config) { c.Tier = "." }, "tier:"},
	{"a bucket with one slash", func(c *Config) { c.Tier = "s3:/bucket" }, "tier:"},
	{"a bucket without a colon", func(c *Config) { c.Tier = "s3//bucket" }, "tier:"},
	{"a bucket of another kind", func(c *Config) { c.Tier = "gs://bucket" }, "tier:"},
	{"a bucket with a line end", func(c *Config) { c.Tier = "/mnt/cold\r" }, "tier:"},
	{"a bucket that is off", func(c *Config) { c.Tier = "Off" }, "tier:"},
	{"a directory named off", func(c *Config) { c.Tier = "./off" }, ""},
	{"a bucket in quotes", func(c *Config) { c.Tier = `"/mnt/cold"` }, "tier:"},
	{"a bucket with a variable", func(c *Config) { c.Tier = "$HOME/cold" }, "tier:"},
	{"an export of NFS as the bucket", func(c *Config) { c.Tier = "nfs1:/cold" }, "tier:"},
	{"a bucket with options", func(c *Config) { c.Tier = "s3://bucket/p?endpoint=http://127.0.0.1:1&region=r&anonymous=true" }, ""},
	{"a bucket with a mistyped option", func(c *Config) { c.Tier = "s3://bucket/p?endpoint=http://127.0.0.1:1&regoin=r" }, "tier:"},
	{"an identity without a bucket", func(c *Config) { c.TierIdentityFile = "key" }, "tier-identity-file:"},
	{"no shards", func(c *Config) { c.Shards = 0 }, "shards:"},
	{"too many shards", func(c *Config) { c.Shards = MaxShards + 1 }, "shards:"},
	{"no replicas", func(c *Config) { c.Replicas = 0 }, "replicas:"},
	{"too many replicas", func(c *Config) { c.Replicas = MaxReplicas + 1 }, "replicas:"},
	{"expects no nodes", func(c *Config) { c.BootstrapExpect = 0 }, "bootstrap-expect:"},
	{"expects too many", func(c *Config) { c.BootstrapExpect = MaxBootstrapExpect + 1 }, "bootstrap-expect:"},
	{"shortest log", func(c *Config) { c.LogRecords = MinLogRecords }, ""},
	{"log too short", func(c *Config) { c.LogRecords = MinLogRecords - 1 }, "log-records:"},
	{"no address for clients", func(c *Config) { c.ClientAddr = "" }, "client-addr:"},
	{"clients with TLS without a certificate", func(c *Config) { c.ClientTLSAddr = ":6380" }, "tls-port:"},
	{"a certificate without key", func(c *Config) { c.HTTPTLS = TLS{Files: secure.Files{Cert: "c"}} }, "http-tls-cert-file:"},
	{"a key without certificate", func(c *Config) { c.HTTPTLS = TLS{Files: secure.Files{Key: "c"}} }, "http-tls-key-file:"},
	{"certificates of clients without authority", func(c *Config) {
		c.HTTPTLS = TLS{Files: secure.Files{Cert: "c", Key: "k"}, Auth: secure.AuthYes}
	}, "http-tls-ca-cert-file:"},
	{"least memory", func(c *Config) { c.MemoryBytes = MinMemoryBytes }, ""},
	{"too little memory", func(c *Config) { c.MemoryBytes = MinMemoryBytes - 1 }, "memory:"},
	{"peers on all interfaces", func(c *Config) { c.PeerAddr = ":7947" }, "peer-addr:"},
	{"gossip beyond loopback", func(c *Config) { c.GossipAddr = "192.0.2.1:7946" }, "gossip-addr:"},
	{"a name that may not be loopback", func(c *Config) { c.PeerAddr = "example.com:7947" }, "peer-addr:"},
	{"localhost", func(c *Config) { c.PeerAddr = "localhost:7947" }, ""},
	{"peers with a secret", func(c *Config) { c.PeerAddr, c.GossipAddr, c.Secret = ":7947", ":7946", testSecret }, ""},
	{"a short token", func(c *Config) { c.HTTPToken, c.RequirePass = "short", "x" }, "http-token-file:"},
	{"a token without a password", func(c *Config) { c.HTTPToken = "sixteen bytes or more" }, ""},
	{"a token", func(c *Config) { c.HTTPToken, c.RequirePass = "sixteen bytes or more", "x" }, ""},
	{"short secret", func(c *Config) { c.Secret = testSecret[1:] }, "cluster-secret-file:"},
}

func TestValidate(t *testing.T) {
	if err := goodConfig().Validate(); err != nil {
		t.Fatal(err)
	}
	for _, tc := range validateCases {
		c := goodConfig()
		tc.change(&c)
		err := c.Validate()
		switch {
		case tc.want == "" && err != nil:
			t.Errorf("%s: %v", tc.name, err)
		case tc.want != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), ": "+tc.want)):
			t.Errorf("%s: %v, want an error that names %q", tc.name, err, tc.want)
		case ExitCode(err) != 2 && err != nil:
			t.Errorf("%s: exit code %d", tc.name, ExitCode(err))
		}
	}
}

func TestHTTPHosts(t *testing.T) {
	hosts := Config{Advertise: "node1.example.com", AdvertiseClient: "public.example.com:7001", HTTPHosts: []string{"metrics.example.com"}}.httpHosts()
	for _, want := range []string{"node1.example.com", "public.example.com", "metrics.example.com"} {
		if !slices.Contains(hosts, want) {
			t.Errorf("%q lacks %s", hosts, want)
		}
	}
}

// TestSecondPass shows that a node accepts both passwords, and no other.
func TestSecondPass(t *testing.T) {
	c := testConfig(t.TempDir())
	c.RequirePass, c.SecondPass, c.BallastBytes = "secret", "\ufeffsecret", 0
	n := runNode(t, c)
	defer n.end(t)
	s := dial(t, n.members.Addrs.Client)
	for password, right := range map[string]bool{c.RequirePass: true, c.SecondPass: true, "other": false} {
		s.send("AUTH " + password)
		if got := s.line(); (got == "+OK") != right {
			t.Errorf("%q: %s", password, got)
		}
	}
}
