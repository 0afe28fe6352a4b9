// Package founding keeps a node that has founded a cluster by mistake from acknowledging writes, which the real cluster would lack.
//
// A [Guard] records in the data directory how a cluster of one node came about. Package membership judges the evidence. After a mistake, reads
// go on so that the data can be exported, and nothing is deleted. MILLRACE CLUSTER CONFIRM ends the refusal.
package founding
