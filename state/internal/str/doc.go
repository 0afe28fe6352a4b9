// Package str implements Redis's strings, including counters, bit fields and HyperLogLogs.
//
// A string is one record beside its metadata. Every change writes the whole record again: after SET k abc, APPEND k d reads
// three bytes and writes four. A string therefore has at most keyspace.MaxStringBytes. STRLEN reads only the metadata.
//
// All writes go through [Put]. SET and its relatives replace a key of any type and its deadline. Commands that change a string,
// such as APPEND and INCR, refuse a key of another type, and keep the deadline.
package str
