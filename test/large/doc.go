// Large takes a cluster with one large shard and many small streams through the work of an operator, under steady writes.
// It uses only the command line, the Redis protocol, the HTTP pages and the logs. It needs Linux.
//
//	make large SIZE=5GiB STREAMS=20000 RATE=8MB
//
// Each step prints a row with its time, the bytes that it moved, and the peaks of memory and disk. Speeds are printed,
// and never judged. The drill fails if an acknowledged entry is lost or altered, and if a step misses one of these bounds:
//
//   - A node that was away for a minute receives at most twice the bytes that it missed, apart from new writes.
//   - A new node gets each shard copied at most once.
//   - The disk of the sender grows by less than 5 % of the shard, apart from the log and from new writes.
//   - A vacuum after one XDEL replaces at most a tenth of the store, and at most doubles the p99 of writes.
//   - One XTRIM removes all that it is asked to remove.
//
// With -keep-going, it goes on after a missed bound, and lists them all at its end.
//
// The exit code is 0 if all held, 1 if not, and 2 if the command line is wrong. The drill deletes its data in any case.
// After a failure it keeps the logs of the nodes.
package main
