// Package quota divides one limit of a consumer group among the partitions of a stream. It is pure arithmetic: package
// store keeps its values, and package partitions carries them between the shards.
//
// A partition may use its allowance without asking. It tells its [Need], and [Divide] finds the allowances.
package quota
