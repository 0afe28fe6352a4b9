package node

import (
	"millrace/internal/base/level"
	"millrace/node/internal/census"
	"millrace/node/internal/console"
	"millrace/node/internal/httpserver"
)

// services are the parts that serve operators and their tools. They are made last, and no client's command on a key
// passes through them.
type services struct {
	gatherer    *gatherer
	health      *health
	operator    *operator
	upgrades    *upgrades
	credentials *credentials
	backups     *backups
	catalog     *backupCatalog
	holds       backupHolds
	cold        backupCold
	mirrors     *mirrors
	tier        *tierOperator
	couriers    *couriers
	digests     *digests
	listings    *listings
	recorder    *recorder
	events      *eventLog
	scripts     *scriptUsage
	hotKeys     *hotKeys
	databases   *databaseSizes
	keySizes    *keySizes
	exporter    *exporter
	timeResets  *timeResets
	doctor      doctor
	name        nameCheck
	sentinels   *sentinels
	password    *startPassword
	commands    subcommands // of MILLRACE
}

// newServices makes the services, and gives each one the parts that it needs.
func (n *Node) newServices() *services {
	cfg, ms, replicas, shards, caller := &n.cfg, n.members, n.replicas, n.shards, n.shards.caller
	g := &gatherer{members: ms, caller: caller, slots: make(chan struct{}, maxGathers)}
	s := &services{gatherer: g, upgrades: n.meta.upgrades, events: &eventLog{&n.logged, g}}
	s.credentials = &credentials{log: n.log, certs: &n.certs, members: ms, machine: n.meta.machine, readSecrets: cfg.ReadSecrets}
	s.credentials.useForSessions(cfg.Secret)
	s.backups = &backups{members: ms, replicas: replicas, space: n.space, log: n.disks.log, leaders: shards.leaders, caller: caller, gatherer: g, clock: &n.clock}
	s.backups.sets = make(map[string]*viewSet)
	s.backups.configs.clock = &n.clock
	n.meta.machine.OnChange(s.backups.configs.note)
	s.holds = backupHolds{tier: n.tier, shards: shards}
	s.cold = backupCold{tier: n.tier, reading: make(chan struct{}, maxColdReads)}
	s.catalog = &backupCatalog{gatherer: g, clock: &n.clock, archive: s.backups.archiveStatus}
	s.mirrors = &mirrors{log: n.log, members: ms, replicas: replicas, shards: shards, gatherer: g, certs: &n.certs, passwordFile: cfg.MirrorPasswordFile}
	s.mirrors.puller = s.mirrors.newPuller()
	s.scripts = &scriptUsage{counts: replicas.counts.scripts, gatherer: g}
	s.hotKeys = &hotKeys{counts: replicas.counts.keys, shards: shards, gatherer: g, router: n.router}
	s.databases = &databaseSizes{members: ms, replicas: replicas, shards: shards, disks: n.disks, gatherer: g}
	s.keySizes = &keySizes{members: ms, replicas: replicas, shards: shards, disks: n.disks, gatherer: g, running: make(chan struct{}, 1)}
	s.couriers = &couriers{log: n.log, replicas: replicas, shards: shards}
	s.timeResets = &timeResets{members: ms, shards: shards, gatherer: g, clock: &n.clock}
	s.digests = &digests{log: n.log, members: ms, replicas: replicas, caller: caller, gatherer: g}
	counted := census.New(census.Config{
		Led: replicas.ledShards, Read: shards.readReplica, ShardOf: shards.shardOf, Ask: shards.readLeader,
		Changes: replicas.changeLog, Waiting: replicas.waitingPops, Stamped: func() bool { return ms.level() >= level.Four },
		Bytes: int(min(cfg.MemoryBytes/censusShare, maxCensusBytes)),
	})
	s.listings = &listings{census: counted, members: ms, gatherer: g, router: n.router}
	s.recorder = &recorder{series: newSeries(), trends: census.NewTrends(int(cfg.MemoryBytes / trendShare)), router: n.router, disks: n.disks, members: ms, replicas: replicas, census: counted, certs: &n.certs, gatherer: g, memoryBytes: cfg.MemoryBytes}
	s.tier = &tierOperator{log: n.log, tier: n.tier, members: ms, shards: shards, gatherer: g, census: counted, readable: n.router.Readable, checking: make(chan struct{}, 1)}
	s.health = &health{members: ms, misfits: ms.misfits, replicas: replicas, space: n.space, leaders: shards.leaders, shards: shards, logs: n.logs, certs: &n.certs, mirrors: s.mirrors, backups: s.backups, tier: s.tier, listings: s.listings}
	s.health.reaches = &reaches{gatherer: g, own: n.router.Reach}
	s.health.outsiders = outsiders{n.gate, g}
	s.health.policies = newPolicyPeers(cfg, g)
	s.health.fitness, s.health.cutOff.fitness, s.health.cutOff.shards = n.fitness, n.fitness, shards
	n.fitness.syncs, n.fitness.gatherer, n.fitness.hasOutage = n.disks.log, g, n.router.HasOutage
	s.operator = &operator{members: ms, shards: shards, health: s.health, closeClients: n.sentinels.closeSome}
	s.exporter = &exporter{
		health: s.health, members: ms, replicas: replicas, disks: n.disks, space: n.space, router: n.router, certs: &n.certs, tracer: n.tracer,
		census: counted, chooser: &census.Chooser{Patterns: cfg.MetricsStreams, Top: cfg.MetricsTop}, more: []func(scrape){s.mirrors.collect, s.backups.collect, s.tier.collect},
	}
	s.exporter.more = append(s.exporter.more, s.scripts.collect, s.databases.collect, cfg.HTTPTLS.collectScheme)
	s.health.password = &passwordFiles{gatherer: g, history: n.meta.passwords}
	s.doctor, s.password = doctor{cfg, ms, g, n.sentinels.directory.Names()}, newStartPassword(cfg, n.log, s.health.password)
	s.name, s.sentinels = nameCheck{ms, g, n.fitness.others}, &n.sentinels
	n.sentinels.health, n.sentinels.gatherer, n.sentinels.router = s.health, g, n.router
	s.commands, g.parts = s.operations(), s.parts()
	return s
}

// newHTTP makes the server of the pages for health, status and metrics, and of the console.
func (n *Node) newHTTP() *httpserver.Server {
	cfg, s := &n.cfg, n.services
	c := httpserver.Config{
		Addr: cfg.HTTPAddr, Conns: n.limits.files.http, Hosts: cfg.httpHosts(), Users: n.router, Token: cfg.HTTPToken, Strict: cfg.MetricsAuth,
		Ready: s.health.ready, CaughtUp: s.health.caughtUp, Status: s.health.statusInTime, Metrics: metricsPage(s.exporter.registry()), Pprof: cfg.Pprof,
	}
	if cfg.Console != "off" {
		c.Console = console.New(consoleDoor{cfg, n.router, n.members, s.health, s.credentials, n.shards})
	}
	return httpserver.New(c)
}
