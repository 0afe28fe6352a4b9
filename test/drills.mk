# Single measurements and drills, which no gate runs. The Makefile includes this file, so run them
# from the root of the repository.

##@ Drills

cluster-test: build ## Kill nodes for two minutes under load and check every invariant (DURATION=2m)
	$(GO) test ./test/cluster/faults -run TestKillNodes -count=1 -v -timeout 20m -kill-duration=$(or $(DURATION),2m)

busy-drill: ## Write to three nodes beside busy processors and a busy disk; fails at a needless election (DURATION=10m)
	$(GO) test ./test/cluster/placement -run TestBusyMachineKeepsLeaders -count=1 -v -timeout 0 -busy-for=$(or $(DURATION),10m)

stops-drill: ## Restart nodes under the pipelines and transactions of go-redis and redis-py; needs redis-py 8 in PYTHONPATH (STOPS=30)
	$(GO) test ./test/compat/clients -run TestPlannedStops -count=1 -v -timeout 0 -stops=$(or $(STOPS),30)

regions-drill: ## Latency and rate of three regions at round trips of 2, 30 and 60 ms, and the loss of one; needs namespaces (TURN=2s for each figure)
	$(GO) test ./test/cluster/placement -run TestRegionsDrill -count=1 -v -timeout 1h -lab -regions-turn=$(or $(TURN),2s) $(ARGS)

twins: ## The same random commands on ordinary, partitioned and cold streams, with new seeds for an hour (DURATION, SEED)
	$(GO) test ./test/compat/twins -count=1 -v -timeout 0 -duration=$(or $(DURATION),1h) -seed=$(or $(SEED),$$(date +%s))

# isolate.sh gives a test its own network, mounts and processes.
ISOLATED = $(GO) test -exec $(CURDIR)/test/cluster/isolate.sh -count=1 -vet=off -v

powercut: export TEST_SERVER = $(CURDIR)/bin/powercut/millrace
powercut: export TEST_EAGER_AIO = $(AIO)
powercut: ## Cut the power of ext4 and XFS under one node and three; needs root, and installs xfsprogs (CUTS=20 for each, SEED, AIO=1, MUTANT=b)
	@test/cluster/mkfs.sh
	$(GO) build -buildvcs=false -tags=$(if $(MUTANT),mutants),$(if $(AIO),faults) -o $(TEST_SERVER) ./cmd/millrace
	$(ISOLATED) ./test/cluster/faults -run TestPowerCuts -timeout 24h -power-cuts=$(or $(CUTS),20) -power-seed=$(or $(SEED),0) $(ARGS)

rehearse: ## Decommission, restart and lose nodes, and split shards, under load; prints the times (MIB=1024, SILENCE=90s)
	$(GO) test ./node/placement -run 'TestPlanConverges|TestBusyLeaders' -count=1 -rapid.checks=10000 -busy-for=24h
	$(GO) test ./test/cluster/placement -run 'TestRehearse|TestReplicas$$|TestWaitersOverSplit' $(REHEARSE)
	$(GO) test ./test/cluster/placement -run TestCutOffController -lab $(REHEARSE)

REHEARSE = -count=1 -v -timeout 2h -parallel 3 -rehearse-mib=$(or $(MIB),1024) -rehearse-silence=$(or $(SILENCE),90s)

large: build ## Vacuum, restart, replace, add, split, trim, back up and restore with a large shard under writes; prints the costs (SIZE=5GiB, STREAMS=20000, RATE=8MB, DIR, ARGS=-keep-going)
	$(GO) build -buildvcs=false -o bin/large ./test/large
	bin/large -size $(or $(SIZE),5GiB) -streams $(or $(STREAMS),20000) -rate $(or $(RATE),8MB) $(if $(DIR),-dir $(DIR)) $(ARGS)

prove: ## Benchmark, compatibility suites and a chaos run, with one report in bin/proof (ARGS="-size smallest", see docs/how-to/prove.md)
	$(GO) build -buildvcs=false -o bin/prove ./test/prove
	bin/prove $(ARGS)

##@ Drills of import, backup and mirror

migrate-demo: ## Move a working application from redis-server to three nodes and back, with faults on the way
	$(GO) test ./test/cluster/imports -run TestMigration -count=1 -v -source "$${REDIS86:-redis-server}"

migrate-size: ## Import a large Redis under load; prints rate, memory, lag and pause (MIB=1024, ARGS="-import-kill 20s")
	$(GO) test ./test/cluster/imports -run TestImportAtSize -count=1 -v -timeout 2h -import-mib=$(or $(MIB),1024) $(ARGS)

migrate-giant: ## Import one stream from a file, and print the memory of the tool (MIB=4096)
	$(GO) test ./test/cluster/imports -run TestImportGiantStream -count=1 -v -timeout 1h -giant-mib=$(or $(MIB),4096)

migrate-file: ## Import a file into three nodes and print the rate, in turn with another binary (MIB=1024, BEFORE=path, ROUNDS=1)
	$(GO) test ./test/cluster/imports -run TestImportFileRate -count=1 -v -timeout 1h -file-mib=$(or $(MIB),1024) -file-rounds=$(or $(ROUNDS),1) -old=$(abspath $(BEFORE))

backup-size: ## Back up and restore a large cluster under load; prints latencies, sizes and times (MIB=1024)
	$(GO) test ./test/cluster/backups -run TestBackupAtSize -count=1 -v -timeout 2h -backup-mib=$(or $(MIB),1024) $(ARGS)

backup-faults: ## Kill each node and the tool at each step of a backup; break, slow and fill its store
	$(GO) test ./test/cluster/backups -run 'TestBackup(LosesNode|OnFullDisk|ToolKilled|BucketFails|SlowBucket)' -count=1 -v -parallel 5 -timeout 30m -backup-faults

backup-moments: ## Restore 100 moments of an archive, and print its lag at the default pace
	$(GO) test ./test/cluster/backups -run 'TestArchive$$' -count=1 -v -timeout 30m -archive-moments=100
	$(GO) test ./test/cluster/backups -run 'TestArchive$$' -count=1 -v -timeout 30m -archive-every=10s

ceph: export TEST_SERVER = $(CURDIR)/bin/millrace
ceph: build ## Backups and tiered storage against Ceph's S3 on loopback; unpacks Debian's packages below ~/.cache/millrace
	root=$$(test/cluster/ceph.sh) && $(ISOLATED) ./test/cluster/tiering -run TestCeph -timeout 30m -ceph="$$root" $(ARGS)

mirror-lag: ## Print the lag of a mirror whose source takes 10,000 XADDs a second
	$(GO) test ./test/cluster/backups -run TestMirrorLag -count=1 -v -mirror-lag=90s

mirror-drill: ## Fail over to a mirror and back, with faults in and between both clusters; needs namespaces (ROUNDS=50, APART=10m)
	$(GO) test ./test/cluster/backups -run TestMirrorDrill -count=1 -v -timeout 2h -lab -mirror-rounds=$(or $(ROUNDS),50) -mirror-apart=$(or $(APART),10m)

##@ Measurements

scale: ## Print how costs rise with the number of entries, streams, groups and more (ARGS="-only entries -scale-by 20")
	$(GO) build -o bin/judge ./test/bench/judge
	bin/judge -scale $(ARGS)

memory-test: build ## Send 2 GiB of entries through a node with 256 MiB, print resident memory
	$(GO) test ./test/cluster/resources -run TestMemory -count=1 -v -timeout 30m -memory-bytes=2147483648

space-test: ## Check that trims, DEL and retention give the disk back, and that capped streams and queues stay flat (DURATION=10m)
	$(GO) test ./test/cluster/resources -run TestSpace -count=1 -v -parallel 6 -timeout 1h -space-for=$(or $(DURATION),10m)

probe: ## Print by how much each command on a stream of a million entries delays an XADD (ENTRIES=1000000)
	$(GO) test ./test/cluster/streams -run TestProbe -count=1 -v -timeout 1h -probe-entries=$(or $(ENTRIES),1000000)

queue-scale: ## Let millions of entries fall due at once, and print the delay of other streams (ENTRIES=10000000)
	$(GO) test ./test/cluster/streams -run TestQueuesAtScale -count=1 -v -timeout 1h -queue-entries=$(or $(ENTRIES),10000000)

convert-pause: ## Convert a long stream that is partly cold, and short ones, under load; prints the slowest write (ENTRIES=10000000)
	$(GO) test ./test/cluster/streams -run TestConvertPause -count=1 -v -timeout 1h -convert-entries=$(or $(ENTRIES),10000000)

idle: build ## Measure the processor time of three idle nodes with 16 shards
	./test/bench/idle.sh

monitoring-cost: ## Print the costs of census, lists and scrapes beside their bounds, in three minutes (STREAMS=100000)
	$(MAKE) monitoring-test ARGS="-v -run TestCost -cost-streams $(or $(STREAMS),100000) $(ARGS)"
