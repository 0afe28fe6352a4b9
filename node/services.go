package node

import (
	"context"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/node/internal/backups"
	"millrace/node/internal/census"
	"millrace/node/internal/console"
	"millrace/node/internal/couriers"
	"millrace/node/internal/digests"
	"millrace/node/internal/fitness"
	"millrace/node/internal/founding"
	"millrace/node/internal/gate"
	"millrace/node/internal/health"
	"millrace/node/internal/httpserver"
	"millrace/node/internal/metrics"
	"millrace/node/internal/mirrors"
	"millrace/node/internal/monitor"
	"millrace/node/internal/operator"
	"millrace/node/internal/ownaudit"
	"millrace/node/internal/password"
	"millrace/node/internal/policies"
	"millrace/node/internal/subcommand"
	"millrace/node/internal/tiering"
	"millrace/node/internal/usage"
	"millrace/node/internal/vacuum"
	"millrace/node/internal/zones"
)

// services are the parts that serve operators and their tools. They are made last, and no client's command on a key
// passes through them.
type services struct {
	health      *health.Checker
	operator    *operator.Service
	upgrades    *upgrades
	credentials *credentials
	backups     *backups.Service
	mirrors     *mirrors.Service
	tier        *tiering.Operator
	digests     *digests.Service
	vacuum      *vacuum.Service
	census      *census.Census
	monitor     *monitor.Monitor
	usage       *usage.Reports
	exporter    *exporter
	doctor      doctor
	commands    subcommand.Table // of MILLRACE

	// These compare this node with the others.
	founding      *founding.Guard
	fitness       *fitness.Watch
	cutOff        *fitness.CutOff
	name          fitness.NameCheck
	outsiders     gate.Outsiders
	reaches       *health.Reaches
	passwordFiles *password.Files
	policies      *policies.Peers
	sentinels     *sentinels

	// These only work in the background.
	password   *password.StartSetting
	succession health.Succession
	couriers   *couriers.Service
	zones      zones.Corrector
}

// newServices makes the services, and gives each one the parts that it needs.
func (n *Node) newServices() *services {
	s := &services{upgrades: n.meta.upgrades, founding: n.replicas.Founding, fitness: n.fitness, sentinels: &n.sentinels}
	s.credentials = &credentials{log: n.log, certs: &n.certs, members: n.members, machine: n.meta.machine, readSecrets: n.cfg.ReadSecrets}
	s.credentials.useForSessions(n.cfg.Secret)
	n.addMonitoring(s)
	n.addDataServices(s)
	n.addComparisons(s)
	n.addHealth(s)
	s.exporter = &exporter{
		health: s.health, members: n.members, replicas: n.replicas, disks: n.disks, space: n.space, router: n.router, certs: &n.certs, tracer: n.tracer,
		more: []func(metrics.Scrape){s.monitor.Listings.Collect, s.mirrors.Collect, s.backups.Collect, s.tier.Collect, s.usage.Collect, n.cfg.HTTPTLS.collectScheme},
	}
	s.commands, n.gatherer.Parts = s.operations(), s.parts(n.router)
	return s
}

// addMonitoring makes the services that count streams, keys and calls.
func (n *Node) addMonitoring(s *services) {
	cfg, ms, rs, shards := &n.cfg, n.members, n.replicas, n.shards
	s.census = census.New(census.Config{
		Led: rs.LedShards, Read: shards.ReadReplica, ShardOf: shards.ShardOf, Ask: shards.ReadLeader,
		Changes: rs.ChangeLog, Waiting: rs.WaitingPops, Stamped: func() bool { return ms.Level() >= level.CensusStamps },
		Bytes: int(min(cfg.MemoryBytes/censusShare, maxCensusBytes)),
	})
	s.monitor = monitor.New(monitor.Env{
		Members: ms, Replicas: rs, Gatherer: n.gatherer, Router: n.router, Events: &n.logged, Log: n.disks.log,
		Census: s.census, Chooser: &census.Chooser{Patterns: cfg.MetricsStreams, Top: cfg.MetricsTop},
		Expiries: n.certs.expiries, MemoryBytes: cfg.MemoryBytes,
	})
	s.usage = usage.NewReports(usage.Env{
		Members: ms, Gatherer: n.gatherer, State: n.disks.state, Scripts: rs.Counts.Scripts, Keys: rs.Counts.Keys, Databases: &n.disks.used,
		LedShards: rs.LedShards, ShardOf: shards.ShardOf, LeaderOf: shards.ConfirmedLeader, ReadReplica: shards.ReadReplica, ReadableWith: n.router.ReadableWith,
		Traffic: n.router.Traffic(), ClientLines: n.router.ClientLines,
	})
}

// addDataServices makes the services that copy, check or complete the data of shards. It needs the census.
func (n *Node) addDataServices(s *services) {
	ms, rs, shards, g := n.members, n.replicas, n.shards, n.gatherer
	s.backups = backups.New(backups.Env{
		Members: ms, Replicas: rs, Shards: shards, Gatherer: g, Log: n.disks.log, Tier: n.tier, DiskFull: n.space.NearlyFull, NowMS: n.clock.nowMS,
	})
	n.meta.machine.OnChange(s.backups.NoteMap)
	s.mirrors = mirrors.New(mirrors.Env{
		Log: n.log, Members: ms, Replicas: rs, Shards: shards, Gatherer: g, ClientTLS: n.certs.asClient, PasswordFile: n.cfg.MirrorPasswordFile,
	})
	s.tier = tiering.NewOperator(tiering.OperatorEnv{
		Log: n.log, Tier: n.tier, Members: ms, Shards: shards, Gatherer: g, Census: s.census, Readable: n.router.Readable, SetUnfit: n.fitness.SetWrongTier,
	})
	s.digests = &digests.Service{Log: n.log, Members: ms, Replicas: rs, Caller: shards.Caller, Gatherer: g}
	s.vacuum = n.newVacuum(s.backups.ArchiveLag)
	s.couriers = &couriers.Service{Log: n.log, Replicas: rs, Shards: shards}
	s.zones = zones.Corrector{Log: n.log, Members: ms, Replicas: rs, Shards: zones.Shards{ReadReplica: shards.ReadReplica, Do: shards.Caller.Do}}
}

// newVacuum makes the service that forces deleted data off the disks.
func (n *Node) newVacuum(archiveLag func() (time.Duration, bool)) *vacuum.Service {
	return vacuum.New(vacuum.Env{
		Log: n.log, Members: n.members, Replicas: n.replicas, Caller: n.shards.Caller, Gatherer: n.gatherer,
		RaftLog: n.disks.log, State: n.disks.state, DataDir: n.cfg.DataDir, Tier: n.tier, Every: n.cfg.VacuumEvery, Purge: n.purgeEnv,
		ArchiveLag: archiveLag,
	})
}

// addComparisons makes the services that compare this node with the others.
func (n *Node) addComparisons(s *services) {
	cfg, ms, g := &n.cfg, n.members, n.gatherer
	n.fitness.Connect(n.disks.log, g, n.router.HasOutage)
	s.cutOff = &fitness.CutOff{Fitness: n.fitness, Shards: n.shards}
	s.name = fitness.NameCheck{Members: ms, Gatherer: g, Others: n.fitness.Others}
	s.outsiders = gate.Outsiders{Gate: n.gate, Gatherer: g}
	s.reaches = &health.Reaches{Members: ms, Gatherer: g, Own: n.router.Reach}
	s.policies = policies.NewPeers(cfg.StreamPolicies, cfg.StreamPoliciesGiven, ms, g)
	s.passwordFiles = &password.Files{Members: ms, Gatherer: g, History: n.meta.passwords}
	s.password = password.NewStartSetting(password.Env{
		Log: n.log, Audit: ownaudit.New(cfg.Audit, ms.ID), Dir: cfg.DataDir, Caller: n.shards.Caller, Change: clusterUsers{ms.Maps, n.shards.Caller}.Change,
	}, s.passwordFiles)
	s.doctor = doctor{cfg, ms, g, n.sentinels.directory.Names()}
}

// addHealth makes the checker of health, which asks all other services, and the services that act on its verdicts.
func (n *Node) addHealth(s *services) {
	ms, shards := n.members, n.shards
	s.health = health.New(health.Env{
		Version: Version, Members: ms, Replicas: n.replicas, Space: n.space, Leaders: shards.Leaders, Shards: shards, Logs: n.logs, Fitness: n.fitness, CutOff: s.cutOff,
		OwnChecks: []func(*admin.Problems){s.tier.OwnProblems, s.monitor.Listings.OwnProblems},
		Surveys: []func(context.Context) admin.Problems{
			s.monitor.Listings.OtherProblems, s.reaches.Problems, s.outsiders.Problems, s.passwordFiles.Problems, s.policies.Problems,
		},
		LastSurveys:  []func(context.Context, *admin.Problems){s.mirrors.Problems, s.tier.OtherProblems},
		Certificates: n.certs.problems, Archive: s.backups.ArchiveStatus, Refusal: n.gate.RefusedBecause, Misfits: ms.Misfits,
	})
	s.succession = health.Succession{Health: s.health, Audit: ownaudit.New(n.cfg.Audit, ms.ID), All: n.cfg.AutoReplace}
	s.operator = &operator.Service{
		Members: ms, Shards: shards, Fitness: n.fitness, Gatherer: n.gatherer, Status: s.health.Status, CloseClients: n.sentinels.closeSome, NowMS: n.clock.nowMS,
	}
	n.sentinels.members, n.sentinels.leaders, n.sentinels.fitness = ms, shards.Leaders, n.fitness
	n.sentinels.health, n.sentinels.gatherer, n.sentinels.router = s.health, n.gatherer, n.router
}

// newHTTP makes the server of the pages for health, status and metrics, and of the console.
func (n *Node) newHTTP() *httpserver.Server {
	cfg, s := &n.cfg, n.services
	c := httpserver.Config{
		Addr: cfg.HTTPAddr, Conns: n.limits.files.http, Hosts: cfg.httpHosts(), Users: n.router, Token: cfg.HTTPToken, Strict: cfg.MetricsAuth,
		Ready: s.health.Ready, CaughtUp: s.health.CaughtUp, Status: s.health.StatusInTime, Metrics: metrics.Page(s.exporter.registry()), Pprof: cfg.Pprof,
	}
	if cfg.Console != "off" {
		c.Console = console.New(consoleDoor{cfg, n.router, n.members, s.health, s.credentials, n.shards})
	}
	return httpserver.New(c)
}

// The rows of the census take a sixteenth of the memory budget, and maxCensusBytes at most.
const (
	censusShare    = 16
	maxCensusBytes = 32 << 20
)
