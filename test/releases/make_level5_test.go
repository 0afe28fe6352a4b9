package releases

import (
	"slices"
	"testing"
)

// level5KeyReads depend on the formats of level 5, which the contents of a key do not show. The write changes nothing if it finds its member.
var level5KeyReads = []string{"HMGET large-fields LARGEa LARGEb LARGEc", "SADD large-set LARGEa", "ZRANK large-zset LARGEb",
	"PFCOUNT {h}sparse {h}dense", "ZCOUNT {z}counted 1 45", "LINDEX gapped 100", "LINDEX gapped 180"}

func TestMakeLevel5(t *testing.T) {
	scenario{
		dir:    "testdata/level5",
		before: []string{"level4/before.txt", "level5/before.txt"},
		tails:  []string{"level3/tail.txt", "level5/tail.txt", "tail.txt"},
		reads: slices.Concat(level4Reads, level5KeyReads, []string{"ACL GETUSER watcher", "XINFO GROUPS missing POLICY",
			"XINFO GROUPS shared POLICY", "XINFO GROUPS relayed POLICY", "XPART INFO capped-origin"}),
		exportReads: slices.Concat(longMemberReads, level5KeyReads),
	}.write(t)
}
