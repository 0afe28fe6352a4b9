// Package confirm ends the leases of pops whose replies have reached their clients. It never drops a
// confirmation while the router runs, because the element would then be delivered twice.
package confirm
