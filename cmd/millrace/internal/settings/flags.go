package settings

import (
	"strings"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/input"
	"millrace/node"
)

// AddFlags declares the flags of a server with their defaults. Each flag is a setting
// with the same name in the YAML file (client-addr: …) and a related name in the
// environment (MILLRACE_CLIENT_ADDR).
func AddFlags(fs *pflag.FlagSet) {
	d := node.DefaultConfig()
	fs.String("config", "", "YAML `file` of settings, named like these flags; also MILLRACE_CONFIG")
	fs.String("data", "", "data `directory` of the node (required)")
	fs.String("client-addr", d.ClientAddr, "listen `address` for Redis clients")
	fs.String("peer-addr", d.PeerAddr, "listen `address` for other nodes: Raft and forwarded commands")
	fs.String("gossip-addr", d.GossipAddr, "listen `address` for gossip, TCP and UDP")
	fs.String("http-addr", d.HTTPAddr, "listen `address` for the console, /livez, /readyz, /status and /metrics; off, no, false or an empty value turns HTTP off")
	fs.String("advertise", "", "`host` under which other nodes and clients reach this node (default: the host of each listen address)")
	fs.String("advertise-client", "", "`address` under which clients reach this node if it is another one, as HOST, HOST:PORT or :PORT; for published ports of containers")
	fs.StringSlice("join", nil, "gossip addresses of nodes to join, as `HOST:PORT,...`")
	fs.Int("bootstrap-expect", d.BootstrapExpect, "`number` of empty nodes that create a cluster together; must be the same on all of them")
	fs.Int("shards", d.Shards, "`number` of shards of a new cluster")
	fs.Int("replicas", d.Replicas, "`number` of replicas of each shard of a new cluster")
	fs.String("memory", input.FormatSize(d.MemoryBytes), "memory budget of the process, a `size` such as 512MiB, 1gb or 1.5G")
	fs.String("large-rate", "0", "`size` per second that commands and replies above 64 KiB share, so that small ones stay fast; 0 means no limit")
	fs.String("ballast", input.FormatSize(d.BallastBytes), "disk space to reserve as DIR/ballast, a `size` of at most 5 % of the disk; remove that file if the disk is full")
	fs.Int("log-records", d.LogRecords, "`number` of records a shard's log may hold before it is truncated to a quarter; more stay for a replica that is behind, while they are cheaper than a snapshot")
	fs.String("cluster-secret-file", "", "`file` with the secret that every node of the cluster must know, and in a second line one that is accepted too; without it, nodes listen for each other on loopback only")
	fs.String("requirepass", "", "`password` that clients must send; without it, only clients on loopback are served")
	fs.String("requirepass-file", "", "`file` with that password, so that it stands neither in the arguments of the process nor in its environment")
	fs.String("keyspace-scope", d.KeyspaceScope, "`scope` of DBSIZE, SCAN and KEYS: cluster, or node for the shards that this node leads, as cluster-aware clients expect")
	fs.Int("default-db", 0, "`number` of the database in which connections start, from 0 to 15, for applications whose URL cannot name one; URLs with /0 often reach it too, so choose one that no application selects, such as 15")
	fs.String("locality", "", "`places` of this node, the largest first: region=eu,zone=a; the replicas of a shard are spread over them")
	fs.Duration("leader-timeout", d.LeaderTimeout, "about the `time` for which a leader may be silent before it is replaced, from 1s to 5s; raise it for long links; must be the same on all nodes")
	fs.Duration("dead-after", d.DeadAfter, "`time` after which a silent node's replicas move to other nodes, if there are enough; 0 means never; must be the same on all nodes")
	fs.Duration("vacuum-every", 0, "`time` between two vacuums of this node, which force deleted data off its disk, such as 24h; 0 means only on request")
	fs.Bool("auto-replace", false, "after a start on an empty directory, take the place of the silent node that had this peer address, if its shards have a majority without it")
	fs.StringSlice("sentinel-names", d.SentinelNames, "`names` of masters for clients of Redis Sentinel, each with the database that its clients select, as in mymaster=1,cache=2; a bare name has --default-db, or else 1")
	fs.String("sentinel-addr", "", "listen `address` at which the node is only a Sentinel, with the users and the TLS of the client ports; a host alone gets port 26379 (default: none)")
	fs.String("stream-policies", "", "`rules` of retention for the whole cluster, such as 'log:* TRIM-MAXAGE 30d'; they replace only those of this node's last start, not those of CONFIG SET")
	fs.String("stream-policies-file", "", "`file` with these rules, one in each line")
	fs.String("tier", "", "`bucket` for the entries beyond a stream's local limits: a directory that all nodes share, or s3://BUCKET/PREFIX")
	fs.String("tier-cache", input.FormatSize(d.TierCacheBytes), "disk space for entries that were read from the bucket, a `size` such as 1GiB")
	fs.String("tier-identity-file", "", "`file` with age identities: the first encrypts what goes to the bucket, and all decrypt")
	serverTLSFlags(fs)
	fs.Bool("enable-shutdown", false, "allow clients to stop this node with SHUTDOWN")
	fs.String("mirror-password-file", "", "`file` with the password that mirrors give to their sources")
	fs.String("audit-log", "", "`file` for JSON lines about commands that administer, delete or are refused, with user and address; or stderr")
	fs.String("console", d.Console, "`mode` of the web console on the HTTP address: on, read-only or off")
	fs.StringSlice("metrics-streams", nil, "`patterns` for streams and queues that always have metrics of their own, streams with their groups")
	fs.Int("metrics-top", d.MetricsTop, "`number` of groups and of queues at the top of each ranking, such as by lag, depth or age, that have metrics of their own")
	fs.Bool("metrics-auth", false, "demand a user or the token for /metrics and /status from this machine too, because metrics name streams")
	fs.String("otlp-endpoint", "", "`URL` of a collector that takes traces as OTLP over HTTP, such as http://localhost:4318")
	fs.Float64("trace-ratio", d.Tracing.Ratio, "`part` of reads and writes that is traced, from 0 to 1")
	fs.Bool("trace-names", false, "put the names of keys into traces")
	fs.Bool("trace-entries", false, "continue the trace in the field traceparent of an XADD")
	fs.Bool("pprof", false, "serve /debug/pprof on the HTTP address, to clients on the same machine, or with a password to users who may run DEBUG")
	fs.String("http-token-file", "", "`file` with a token that opens /status and /metrics to other machines, sent as Authorization: Bearer TOKEN")
	fs.StringSlice("http-hosts", nil, "further `names` under which the HTTP address may be asked; IP addresses, the advertised names and names without a dot always work")
	fs.Bool("enable-debug", false, "allow clients to use DEBUG, which can disturb the node; for tests")
	fs.Bool("enable-flush", false, "allow clients to use FLUSHALL and FLUSHDB, which remove all data of the cluster or of a database; without it, the cluster's setting flushdb decides about FLUSHDB in the databases 1 to 15")
	fs.String("log-level", "info", "log `level`: debug, info, warn or error")
	fs.String("log-format", "auto", "log `format`: text, json, or auto, which is text on a terminal and JSON otherwise")
	cli.ReadTyped(fs)
}

// Server are the settings merged from flags, environment, file and defaults.
type Server struct {
	Node      node.Config
	LogLevel  string
	LogFormat string
	AuditLog  string
}

// Load returns the settings for the parsed flags fs. A flag goes before the
// environment, the environment before the file, and the file before the default. A name in
// the environment or the file that is not the name of a flag is an error.
func Load(fs *pflag.FlagSet) (Server, error) {
	if err := mergeSettings(fs); err != nil {
		return Server{}, err
	}
	str := func(key string) string { return fs.Lookup(key).Value.String() }
	num := func(key string) int { n, _ := fs.GetInt(key); return n } // fails only if the flag is not an int
	c := node.DefaultConfig()
	c.DataDir = str("data")
	if c.DataDir == "" {
		return Server{}, cli.UsageError("--data is required: it names the directory in which this node keeps its data")
	}
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = str("client-addr"), str("peer-addr"), str("gossip-addr"), str("http-addr")
	c.Advertise, c.AdvertiseClient, c.RequirePass = str("advertise"), str("advertise-client"), str("requirepass")
	c.BootstrapExpect, c.Shards, c.Replicas = num("bootstrap-expect"), num("shards"), num("replicas")
	c.ShardsGiven, c.ReplicasGiven = fs.Changed("shards"), fs.Changed("replicas")
	c.LogRecords, c.KeyspaceScope = num("log-records"), strings.ToLower(str("keyspace-scope"))
	c.DefaultDB = num("default-db")
	c.Join, _ = fs.GetStringSlice("join")
	c.Locality, c.MirrorPasswordFile = str("locality"), str("mirror-password-file")
	if c.LeaderTimeout, _ = fs.GetDuration("leader-timeout"); c.LeaderTimeout == 0 { // node.Config would take it for the default
		return Server{}, cli.UsageError("leader-timeout: 0 is too short, and a silent leader is always replaced; give a time from 1s to 5s")
	}
	c.DeadAfter, _ = fs.GetDuration("dead-after")
	c.VacuumEvery, _ = fs.GetDuration("vacuum-every")
	c.AutoReplace, _ = fs.GetBool("auto-replace")
	c.SentinelNames, _ = fs.GetStringSlice("sentinel-names")
	c.SentinelAddr = str("sentinel-addr")
	c.EnableShutdown, _ = fs.GetBool("enable-shutdown")
	c.Console, c.MetricsTop, c.Tracing.Endpoint = strings.ToLower(str("console")), num("metrics-top"), str("otlp-endpoint")
	c.MetricsStreams, _ = fs.GetStringSlice("metrics-streams")
	c.MetricsAuth, _ = fs.GetBool("metrics-auth")
	c.Tracing.Ratio, _ = fs.GetFloat64("trace-ratio")
	c.Tracing.Names, _ = fs.GetBool("trace-names")
	c.Tracing.Entries, _ = fs.GetBool("trace-entries")
	c.Pprof, _ = fs.GetBool("pprof")
	c.HTTPHosts, _ = fs.GetStringSlice("http-hosts")
	c.EnableDebug, _ = fs.GetBool("enable-debug")
	c.EnableFlush, _ = fs.GetBool("enable-flush")
	var err error
	if c.MemoryBytes, err = input.Size(str("memory")); err != nil {
		return Server{}, cli.UsageError("memory: %v", err)
	}
	if c.LargeRate, err = input.Rate(str("large-rate")); err != nil {
		return Server{}, cli.UsageError("large-rate: %v", err)
	}
	if c.BallastBytes, err = input.Size(str("ballast")); err != nil {
		return Server{}, cli.UsageError("ballast: %v", err)
	}
	c.Tier, c.TierIdentityFile = str("tier"), str("tier-identity-file")
	if c.TierCacheBytes, err = input.Size(str("tier-cache")); err != nil {
		return Server{}, cli.UsageError("tier-cache: %v", err)
	}
	if err := loadPolicies(fs, &c); err != nil {
		return Server{}, err
	}
	if err := loadSecrets(fs, &c); err != nil {
		return Server{}, err
	}
	if err := loadTLS(fs, &c); err != nil {
		return Server{}, err
	}
	if err := c.Validate(); err != nil {
		return Server{}, &cli.CodeError{Code: cli.ExitUsage, Err: err}
	}
	return Server{Node: c, LogLevel: str("log-level"), LogFormat: str("log-format"), AuditLog: str("audit-log")}, nil
}
