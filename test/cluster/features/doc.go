// Package features takes each kind of state that a stream can have through each way of moving it, such as a split,
// a backup, a mirror or an export. The state must arrive, or the tool and the manual must name its loss.
package features
