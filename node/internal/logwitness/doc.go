// Package logwitness connects a node's witness with its data directory, its replicas and the other nodes.
//
// After a start, a node cannot be sure that its disk has kept all that it acknowledged. Package witness has the rules for that doubt.
// A [Party] supplies the facts, says whom the node must hear from (circle.go), ends the doubt once leaders have confirmed all
// replicas, and collects the reports of all nodes for the status (reports.go).
package logwitness
