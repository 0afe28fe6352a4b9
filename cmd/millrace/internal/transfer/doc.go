// Package transfer has the verbs that move data into or out of a cluster: backup, import, export and mirror.
//
// It reads their flags, and prints their progress and results. The work is done by the packages below
// millrace/transfer, and for a mirror by the nodes.
package transfer
