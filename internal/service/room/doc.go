// Package room decides which writes a shard's leader lets into the log while the disks are nearly full, so that no job is lost.
//
// A framework moves a job in two steps. For example, Sidekiq's scheduler takes a due job out of a sorted set, and then keeps it
// with an LPUSH. If the first step is allowed and the second refused, the job is gone. The second step may come much later, from
// another process, and it looks exactly like the LPUSH of a producer. So taking stops first:
//
//	stage      taking   writes that need room
//	Low        goes on  pass if a job was taken within the last hour, and so do the small ones that workers need to start
//	Scarce     stops    pass if a job was taken within the last hour
//	Exhausted  stops    are refused
//
// Producers pass together with the workers, so they must be kept from using up the room. Their replies are delayed, so that
// workers are faster. And a connection that floods is refused, while the others go on; see allowance.go.
//
// A [Profile] describes a call, and the node's [Ledger] judges it. Nothing here is replicated: the verdict falls before the log.
package room
