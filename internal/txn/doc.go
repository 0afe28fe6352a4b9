// Package txn is a shard's part in transactions over several shards. Package intent defines the protocol, and package courier
// drives it.
//
// A transaction commits when one shard, its coordinator, stores an intent: its commands, divided into parts by slot. Nothing is
// locked, and nothing is rolled back. Each part runs exactly once, because the shard that runs it stores the result as a receipt,
// and answers a repeated delivery from that. For an EXEC of XADD a and XADD b, where the shards A and B hold these keys:
//
//	A  _BEGIN      stores intent 7 with both parts; this is the commit
//	A  _DELIVER    runs XADD a, and stores a receipt
//	B  _DELIVER    runs XADD b, and stores a receipt
//	A  _END        deletes intent 7
//	A  _FLOORS     answers, 30 seconds later, that all intents below 8 have ended
//	B  _FORGET     deletes the receipt, and refuses parts of intents below 8 from now on; so does A
//
// If the router fails after the commit, the coordinator's leader finds the intent with _ABANDONED, and delivers the parts itself.
//
// If the transaction has conditions, their shard coordinates, and runs the commands on their slot in the call that ends with _BEGIN.
//
// begin.go is the coordinator, and order.go keeps the intents of a conditional key in order. deliver.go is the participant, and
// survey.go has the reads with which couriers find their work.
package txn
