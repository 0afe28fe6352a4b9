// Package collection implements Redis's hashes, sets and sorted sets, which share their storage.
//
// Each element is a record of its own, so a command on one element costs the same in a collection of any size. The key of that
// record begins with a hash of the element's name, and the cursor of HSCAN, SSCAN and ZSCAN is such a hash. A set is stored as a
// hash without values. A member of a sorted set has a second record, in the order of scores. After ZADD z 2 b 1 a there are:
//
//	'm' hash(a) "a"    score 1    for ZSCORE and ZSCAN
//	'm' hash(b) "b"    score 2
//	's' 1 "a"                     for ZRANGE and ZPOPMIN
//	's' 2 "b"
//
// No record holds a rank, so ZRANK and a range of ranks count members from an end.
//
// Clients can see whether Redis keeps a small collection in a compact form, for example by the order of HGETALL. The metadata
// therefore tracks that form, although the records are the same in all of them. A collection is never empty: the command that
// removes the last element removes the key.
//
// format.go draws the records, long.go those of names that are too long for a key, and
// element.go has the code that all three types use. The commands are in scan.go, in store.go and in the files
// that are named after their type.
package collection
