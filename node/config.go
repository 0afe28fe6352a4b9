package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/version"
	"millrace/internal/format/database"
	"millrace/node/internal/census"
	"millrace/node/internal/policies"
	"millrace/node/internal/tracing"
	"millrace/node/placement"
	"millrace/node/tier"
	"millrace/router"
	"millrace/router/sentinel"
	"millrace/stream/protocol"
)

// Version is the version of this build.
var Version = version.Get().Version

// Limits of a configuration.
const (
	// MinSecretBytes is the least length of a cluster secret.
	MinSecretBytes = 16
	// MinMemoryBytes is the least memory budget of a node.
	MinMemoryBytes = 64 << 20
	// MaxShards is the most shards of a cluster. Even an idle shard costs its nodes a little.
	MaxShards = 256
	// MaxReplicas is the most replicas of a shard.
	MaxReplicas = 5
	// MinLogRecords is the least value of LogRecords, because the log must hold all records
	// that are under way.
	MinLogRecords = 64
	// maxHostBytes is the most bytes of a host name in the DNS.
	maxHostBytes = 253
	// MaxBootstrapExpect is the most nodes that create a cluster together.
	MaxBootstrapExpect = 64
)

// Config is the configuration of a node. Open checks it with Validate; it must not be
// changed afterwards.
type Config struct {
	// DataDir is the data directory. It is created if it does not exist.
	DataDir string

	// The addresses to listen on, as HOST:PORT. With port 0 the system chooses a port.
	ClientAddr string // for Redis clients without TLS; empty: none
	// ClientTLSAddr is for Redis clients with TLS; empty: none.
	ClientTLSAddr string
	PeerAddr      string // for Raft messages and forwarded commands of other nodes
	GossipAddr    string // both TCP and UDP
	HTTPAddr      string // for health, status and metrics; empty: no HTTP listener
	// Advertise is the host under which others reach this node. If it is empty, the host of
	// each address above is used.
	Advertise string
	// AdvertiseClient is the address under which clients reach this node, if it is another
	// one than Advertise and the port of ClientAddr: HOST, HOST:PORT or :PORT. A node in a
	// container, whose port 6379 is published as port 7001 of the machine, has ":7001" here.
	// CLUSTER SLOTS, SHARDS and NODES name it.
	AdvertiseClient string

	Join            []string // gossip addresses of nodes to join
	BootstrapExpect int      // number of empty nodes that create a cluster together
	Shards          int      // number of shards of a new cluster
	Replicas        int      // number of replicas of each shard of a new cluster
	// ShardsGiven and ReplicasGiven say that an operator has set Shards and Replicas. The node then
	// warns if its cluster exists already and has others.
	ShardsGiven, ReplicasGiven bool

	// LogRecords is the number of records at which a shard truncates its log to a quarter.
	// Older records stay for a replica that needs them, while they are cheaper than a snapshot.
	LogRecords int

	// MemoryBytes is the budget that caches, memtables and the Go heap share.
	MemoryBytes int64
	// Embedded says that the process belongs to another program, such as a test. The node then
	// does not make MemoryBytes the memory limit of the Go runtime.
	Embedded bool

	// LeaderTimeout is about how long a leader may be silent before it is replaced. Zero: one second, which is the least.
	LeaderTimeout time.Duration

	// LargeRate is the bytes per second that large commands and replies share; 0: no limit.
	LargeRate int64

	// BallastBytes is the size of a file that only takes up room, so that an operator can
	// remove it when the disk is full. Zero: no such file.
	BallastBytes int64

	// Secret proves to the other nodes that this node may join them. Without it, peers and
	// gossip must use loopback addresses. A single node with a RequirePass and no Secret makes one
	// up, so that no process on its machine can pose as another node.
	Secret []byte
	// SecondSecret is accepted from other nodes too, while the secret of a cluster is replaced.
	SecondSecret []byte
	// ReadSecrets reads Secret and SecondSecret again; nil: they never change.
	ReadSecrets func() (first, second []byte, err error)
	// RequirePass is the password of the default user; empty: none is needed.
	RequirePass string
	// SecondPass is another way to write RequirePass; empty: none. It has the undecoded bytes of the
	// password's file, for clients that read the same file and keep its byte order mark.
	SecondPass string

	// KeyspaceScope is "cluster" or "node": whether DBSIZE, SCAN, KEYS and RANDOMKEY answer for the
	// whole cluster, or for the shards that this node leads, as cluster-aware clients expect.
	KeyspaceScope string
	// DefaultDB is the database in which the connections of clients start, from 0 to 15.
	DefaultDB int
	// Locality says where the node runs, from the largest place to the smallest: "region=eu,zone=a". The
	// replicas of a shard are spread over the places. See placement.CheckLocality.
	Locality string
	// DeadAfter is how long a node must be silent before other nodes get its replicas; 0: for ever.
	// The node that leads the meta group applies its own value.
	DeadAfter time.Duration
	// VacuumEvery is the time between two vacuums of this node, which force deleted data off its disk; 0: only on request.
	VacuumEvery time.Duration
	// AutoReplace lets a new node take the place of a silent one that had its peer address, as millrace node replace
	// would. It waits until each shard of that node has a healthy majority without it.
	AutoReplace bool
	// SentinelNames are the names of masters for clients of Redis Sentinel, each as NAME or NAME=DATABASE.
	SentinelNames []string
	// SentinelAddr is an address to listen on at which the node is only a Sentinel; empty: none. It takes clients with
	// TLS if there is a ClientTLSAddr, and clients without if there is a ClientAddr.
	SentinelAddr string

	// StreamPolicies are rules for the cluster's parameter stream-policies. They count only with StreamPoliciesGiven,
	// and replace only the rules that this node was given at its last start, or none. They wait until a majority of the nodes has them.
	StreamPolicies      string
	StreamPoliciesGiven bool

	// Tier is the bucket for cold entries: a directory, file:///PATH or s3://BUCKET/PREFIX. Empty: no tiered storage.
	Tier string
	// TierCacheBytes bounds the cache of cold blocks in the data directory; 0: blocks are cached in memory only.
	TierCacheBytes int64
	// TierIdentityFile has age identities. The first encrypts new segments, and all decrypt. Empty: no encryption.
	TierIdentityFile string

	// The TLS of ClientTLSAddr and of HTTPAddr.
	ClientTLS, HTTPTLS TLS
	// PeerTLS has the certificate that this node shows to other nodes. Without one, TLS protects
	// their connections too if there is a Secret.
	PeerTLS TLS

	// EnableShutdown lets clients stop this node with SHUTDOWN.
	EnableShutdown bool
	// EnableDebug lets clients use DEBUG, with which they can disturb this node.
	EnableDebug bool
	// EnableFlush lets clients remove all data of the cluster with FLUSHALL and FLUSHDB.
	EnableFlush bool
	// MirrorPasswordFile has the password for the sources of mirrors. It is read for each connection.
	MirrorPasswordFile string
	// Audit gets the audit log; see router.Config. nil: there is none.
	Audit *slog.Logger
	// Console says whether HTTPAddr serves the console: on, read-only or off.
	Console string
	// MetricsStreams are patterns for the streams that have series of their own in /metrics, with their groups. So have
	// MetricsTop stuck groups, and as many with the most lag and with the oldest pending entries. Queues are chosen likewise.
	MetricsStreams []string
	MetricsTop     int
	// MetricsAuth makes clients on the same machine log in for /metrics and /status, as others have to.
	MetricsAuth bool
	// Tracing says where traces go, and which.
	Tracing tracing.Config
	// Pprof serves /debug/pprof/ on HTTPAddr: without a password to clients on the same machine, and
	// otherwise to users with the right to DEBUG.
	Pprof bool
	// HTTPToken lets a client of HTTPAddr that sends it see the status and the metrics; empty: none.
	HTTPToken string
	// HTTPHosts are further names under which browsers and other clients may ask for the pages of
	// HTTPAddr, beside IP addresses and names without a dot.
	HTTPHosts []string
	// Logger receives all log lines; nil: they are discarded.
	Logger *slog.Logger
	// LogLevel is the level of Logger, for CONFIG SET loglevel. It may be nil.
	LogLevel *slog.LevelVar
}

// DefaultConfig returns the defaults of the command line.
func DefaultConfig() Config {
	return Config{
		ClientAddr:      "127.0.0.1:6379",
		PeerAddr:        "127.0.0.1:7947",
		GossipAddr:      "127.0.0.1:7946",
		HTTPAddr:        "127.0.0.1:9646",
		BootstrapExpect: 1,
		Shards:          DefaultShards,
		Replicas:        3,
		LogRecords:      65536,
		MemoryBytes:     512 << 20,
		BallastBytes:    128 << 20,
		TierCacheBytes:  1 << 30,
		KeyspaceScope:   router.Scopes[0],
		LeaderTimeout:   minLeaderTimeout,
		SentinelNames:   []string{sentinel.DefaultName},
		DeadAfter:       15 * time.Minute,
		Console:         "on",
		MetricsTop:      50,
		Tracing:         tracing.Config{Ratio: 0.001},
	}
}

// The bounds of LeaderTimeout. Heartbeats wait for a follower's disk, so less would cause needless elections. Clients are
// refused after five seconds without a leader, so more is of no use.
const (
	minLeaderTimeout = time.Second
	maxLeaderTimeout = 5 * time.Second
)

func (c *Config) leaderTimeout() time.Duration { return cmp.Or(c.LeaderTimeout, minLeaderTimeout) }

// minVacuumEvery is the least VacuumEvery.
const minVacuumEvery = time.Minute

// minDeadAfter is the least DeadAfter.
const minDeadAfter = time.Minute

// DefaultShards is the default number of shards of a new cluster. docs/design/batching.md says how
// it was measured.
const DefaultShards = 3

// ErrConfig is wrapped by every error of Validate.
var ErrConfig = errors.New("configuration")

// Validate checks c. Its errors name the setting.
func (c Config) Validate() error {
	if c.DataDir == "" {
		return badSetting("data", "a directory is required")
	}
	if err := c.checkAddrs(); err != nil {
		return err
	}
	if err := c.checkNumbers(); err != nil {
		return err
	}
	if err := placement.CheckLocality(c.Locality); err != nil {
		return badSetting("locality", "%v", err)
	}
	if c.DeadAfter != 0 && c.DeadAfter < minDeadAfter {
		return badSetting("dead-after", "%v is less than %v, in which a node can restart", c.DeadAfter, minDeadAfter)
	}
	if c.VacuumEvery != 0 && c.VacuumEvery < minVacuumEvery {
		return badSetting("vacuum-every", "%v is less than %v; 0 means never", c.VacuumEvery, minVacuumEvery)
	}
	if !slices.Contains(router.Scopes, c.KeyspaceScope) {
		return badSetting("keyspace-scope", "%q is not one of %s", c.KeyspaceScope, strings.Join(router.Scopes, ", "))
	}
	if c.DefaultDB < 0 || c.DefaultDB >= database.Count {
		return badSetting("default-db", "%d is not between 0 and %d", c.DefaultDB, database.Count-1)
	}
	names, err := sentinel.ParseNames(c.SentinelNames, c.DefaultDB)
	if err != nil {
		return badSetting("sentinel-names", "%v", err)
	}
	if c.SentinelAddr != "" && len(names) == 0 {
		return badSetting("sentinel-addr", "a Sentinel needs a name in sentinel-names")
	}
	if err := CheckStreamPolicies(c.StreamPolicies); err != nil {
		return badSetting(policies.Name, "%v", err)
	}
	if c.Tier == "" && protocol.PoliciesNeedTier(c.StreamPolicies) {
		return badSetting(policies.Name, "tiered storage is not configured: LOCAL-MAXBYTES and LOCAL-MAXAGE need the setting tier")
	}
	if err := c.checkMonitoring(); err != nil {
		return err
	}
	if err := c.checkTier(); err != nil {
		return err
	}
	if err := c.checkTLS(); err != nil {
		return err
	}
	if err := c.checkHTTPToken(); err != nil {
		return err
	}
	switch {
	case len(c.Secret) > 0:
		return checkSecrets(c.Secret, c.SecondSecret)
	case c.RequirePass != "" && (len(c.Join) > 0 || c.BootstrapExpect > 1):
		return badSetting("requirepass", "nodes with a password need a cluster-secret-file too: otherwise everybody on this machine could pose as a node, and needs no password")
	}
	return c.checkLoopback()
}

// badSetting returns an ErrConfig that names a setting.
func badSetting(setting, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrConfig, setting, fmt.Sprintf(format, args...))
}

// checkAddrs checks the form of all addresses.
func (c Config) checkAddrs() error {
	for _, a := range []struct{ setting, addr string }{
		{"client-addr", c.ClientAddr}, {"tls-port", c.ClientTLSAddr}, {"peer-addr", c.PeerAddr}, {"gossip-addr", c.GossipAddr}, {"http-addr", c.HTTPAddr},
		{"sentinel-addr", c.SentinelAddr},
	} {
		if a.addr == "" && a.setting != "peer-addr" && a.setting != "gossip-addr" {
			continue
		}
		if err := checkAddr(a.addr); err != nil {
			return badSetting(a.setting, "%v", err)
		}
	}
	for _, a := range c.Join {
		if err := checkAddr(a); err != nil {
			return badSetting("join", "%v", err)
		}
		if _, port, _ := net.SplitHostPort(a); port == "0" {
			return badSetting("join", "%q names no port", a)
		}
	}
	if err := checkHost(c.Advertise); err != nil {
		return badSetting("advertise", "%v", err)
	}
	if _, _, err := splitAdvertised(c.AdvertiseClient); err != nil {
		return badSetting("advertise-client", "%v", err)
	}
	return nil
}

// checkNumbers checks all numbers against their limits.
func (c Config) checkNumbers() error {
	for _, n := range []struct {
		setting       string
		value, lo, hi int
	}{
		{"shards", c.Shards, 1, MaxShards},
		{"replicas", c.Replicas, 1, MaxReplicas},
		{"metrics-top", c.MetricsTop, 0, census.MaxStreams / 2},
		{"bootstrap-expect", c.BootstrapExpect, 1, MaxBootstrapExpect},
	} {
		if n.value < n.lo || n.value > n.hi {
			return badSetting(n.setting, "%d is not between %d and %d", n.value, n.lo, n.hi)
		}
	}
	if c.LogRecords < MinLogRecords {
		return badSetting("log-records", "%d is below the minimum, %d", c.LogRecords, MinLogRecords)
	}
	if c.LargeRate != 0 && c.LargeRate < router.LeastLargeRate {
		return badSetting("large-rate", "%d bytes is below the minimum, %d; 0 means no limit", c.LargeRate, router.LeastLargeRate)
	}
	if d := c.leaderTimeout(); d < minLeaderTimeout || d > maxLeaderTimeout {
		return badSetting("leader-timeout", "%v is not between %v and %v", d, minLeaderTimeout, maxLeaderTimeout)
	}
	if c.MemoryBytes < MinMemoryBytes {
		return badSetting("memory", "%d bytes is below the minimum, %d", c.MemoryBytes, int64(MinMemoryBytes))
	}
	return nil
}

// checkMonitoring checks the settings of the console, of metrics and of traces.
func (c Config) checkMonitoring() error {
	u, err := url.Parse(c.Tracing.Endpoint)
	switch {
	case !slices.Contains([]string{"on", "read-only", "off"}, c.Console):
		return badSetting("console", "%q is not on, read-only or off", c.Console)
	case slices.ContainsFunc(c.MetricsStreams, func(p string) bool { return len(p) > census.MaxPattern }):
		return badSetting("metrics-streams", "a pattern has more than %d bytes", census.MaxPattern)
	case c.Tracing.Endpoint != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https"):
		return badSetting("otlp-endpoint", "it is not a URL like http://localhost:4318")
	case !(c.Tracing.Ratio >= 0 && c.Tracing.Ratio <= 1):
		return badSetting("trace-ratio", "%v is not between 0 and 1", c.Tracing.Ratio)
	}
	return nil
}

// checkTier checks the settings of tiered storage. It does not ask the bucket, because a node must start while that is away.
func (c Config) checkTier() error {
	switch {
	case c.TierCacheBytes < 0:
		return badSetting("tier-cache", "%d bytes is below 0", c.TierCacheBytes)
	case c.Tier == "" && c.TierIdentityFile != "":
		return badSetting("tier-identity-file", "it needs the setting tier")
	case c.Tier == "":
		return nil
	}
	if err := tier.CheckAddress(c.Tier, c.DataDir); err != nil {
		return badSetting("tier", "%v", err)
	}
	return nil
}

// checkLoopback checks that other machines cannot reach the addresses for nodes.
func (c Config) checkLoopback() error {
	for _, a := range []struct{ setting, addr string }{{"peer-addr", c.PeerAddr}, {"gossip-addr", c.GossipAddr}} {
		if !isLoopback(a.addr) {
			return badSetting(a.setting, "%s is not loopback: a node that others can reach needs a cluster-secret-file", a.addr)
		}
	}
	return nil
}

// checkAddr checks that addr is HOST:PORT. HOST may be empty.
func checkAddr(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("%q is not HOST:PORT", addr)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("%q has no port between 0 and 65535", addr)
	}
	return nil
}

// checkHost checks a host to advertise. It may be empty, but must not include a port.
func checkHost(host string) error {
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsUnspecified() {
			return fmt.Errorf("%q is not a host that others can reach", host)
		}
		return nil
	}
	if len(host) > maxHostBytes {
		return fmt.Errorf("the host has %d bytes; at most %d are allowed", len(host), maxHostBytes)
	}
	for _, c := range []byte(host) {
		switch {
		case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c == '-', c == '.', c == '_':
		default:
			return fmt.Errorf("%q is not a host name or an IP address", host)
		}
	}
	return nil
}

// isLoopback reports whether only this machine can reach addr.
func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// checkHTTPToken refuses a token that can be guessed.
func (c Config) checkHTTPToken() error {
	if n := len(c.HTTPToken); n > 0 && n < MinSecretBytes {
		return badSetting("http-token-file", "the token has %d bytes; at least %d are needed", n, MinSecretBytes)
	}
	return nil
}

// httpHosts returns the names under which the HTTP pages of a node may be asked for, beside
// IP addresses and names without a dot.
func (c Config) httpHosts() []string {
	hosts := append([]string{c.Advertise}, c.HTTPHosts...)
	if host, _, err := splitAdvertised(c.AdvertiseClient); err == nil {
		hosts = append(hosts, host)
	}
	if name, err := os.Hostname(); err == nil {
		hosts = append(hosts, name)
	}
	return hosts
}

// CheckStreamPolicies returns an error if CONFIG SET stream-policies would refuse text.
func CheckStreamPolicies(text string) error {
	_, err := policies.Resolve(text)
	return err
}
