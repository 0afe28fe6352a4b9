// Package list implements Redis's lists. It is also the model for a new data type.
//
// A list stores each element in a record of its own, under a 64-bit position. The metadata has the positions of both ends, so a
// push or a pop touches one element however long the list is, and an index is usually an addition. LREM moves no element. It
// leaves a gap, which both neighbours note:
//
//	                  position  -1   0   1   2     ends    gapped
//	RPUSH k a b c                    a   b   c      0 2    none
//	LPUSH k z                    z   a   b   c     -1 2    none
//	LREM k 1 b                   z   a       c     -1 2    0 2
//	LINSERT k BEFORE c x         z   a   x   c     -1 2    none
//
// A list is never empty: the command that removes the last element removes the key. A command that searches a list pays for all
// its writes before the first one, so a refusal has changed nothing. Commands that wait for an element are in package pop.
//
// A data type needs the parts below. Read them in this order:
//
//   - type.go has [Type], and the methods through which DEL, COPY, DUMP and the consistency check reach a list.
//   - format.go draws the stored bytes, and has their encoders, decoders and printers. format_test.go pins the bytes.
//   - access.go reads and writes elements, and cost.go has the prices and bounds of that work.
//   - read.go, ends.go and edit.go have the commands. LLEN is the shortest.
//
// docs/design/lists.md has the reasons for the format.
package list
