// Package policies gives a node's setting stream-policies to the cluster.
//
// The rules delete entries, so a wrong file on one node must change nothing. [StartSetting] replaces the cluster's rules only if they equal the
// node's setting at its last start, and only once [Peers] finds the new setting on a majority of the nodes.
package policies
