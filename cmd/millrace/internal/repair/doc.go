// Package repair has the verbs that check a cluster and mend it: doctor, verify, bench, debug, dump and recover.
//
// The verbs dump, recover and doctor --data work on the directory of a stopped node, through package offline.
// Of these, only recover changes it.
package repair
