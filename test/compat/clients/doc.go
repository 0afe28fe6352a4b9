// Package clients runs unmodified Redis clients against three server processes. In the
// middle of each test, it kills the node that the client is connected to.
//
//	client             session  scan  cluster-aware
//	go-redis           yes      yes   ClusterClient: session, ForEachMaster
//	rueidis            yes      yes   cluster client: session, scan of all nodes
//	redis-py           yes      yes   RedisCluster: session, scan of all masters
//	node-redis         yes      yes   createCluster: session, scan of all masters
//	phpredis           yes      yes   RedisCluster: reads, scan of all masters
//	hiredis            yes      yes   the library has no such client
//	redis-rb           -        yes   cluster: reads, writes, scan of all masters
//	Predis             -        yes   cluster option: reads
//	Perl's Redis       -        yes   the library has no such client
//	Symfony Messenger  its own  -     one of two workers uses RedisCluster
//	redis-cli          -        yes   -c, --cluster check; no node is killed
//	redis-benchmark    -        -     --cluster; no node is killed
//
// The session (session_test.go) is a work queue with a group, blocking reads,
// acknowledgements, a transaction and claims. The scan must find each key of all shards
// once. Programs of other languages (testdata) tell the test when to kill.
//
// go-redis, redis-py, phpredis and redis-cli run once more over TLS with client certificates, plain and
// cluster-aware (tls_test.go).
//
// go-redis, redis-py and node-redis run the same session on a partitioned stream, and Watermill runs
// a program of its own there. redis-py's default pipeline spans all shards (partitioned_test.go).
//
// count_test.go counts keys with the cluster-aware ones while --keyspace-scope is node.
//
// TestOutages takes a producer and a waiting consumer of each library through a rolling restart, a kill
// and a cut-off node, in network namespaces (outage_test.go). It needs -installed, and make test leaves it out.
//
// TestPlannedStops restarts nodes under the pipelines and transactions of go-redis and a current
// redis-py (stops_test.go). It runs only with -stops, as in `make stops-drill`.
//
// The Go libraries run with every `go test`. The others come from Debian's packages and run
// only with -installed, as in `make clients`. With it, a missing package is a failure.
// Watermill too needs -installed, because its modules must be downloaded.
package clients
