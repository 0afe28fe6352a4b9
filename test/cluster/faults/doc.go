// Package faults breaks real clusters with kills, power cuts, failing disks, broken links and lost or copied directories,
// and checks that they recover and lose no acknowledged write.
package faults
