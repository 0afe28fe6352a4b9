package placement

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func TestForecast(t *testing.T) {
	for title, test := range map[string]struct {
		spare, fewer string // a fourth node; the word of NODE.LEAVE
		unled        uint32
		dead         string
		want         string
	}{
		"a spare node":         {spare: "d", fewer: "0", want: "b c d, b c d"},
		"a shard has no lead":  {spare: "d", fewer: "0", unled: 2, want: "b c d, a b c"},
		"the spare is away":    {spare: "d", fewer: "0", dead: "d", want: "a b c, a b c"},
		"fewer replicas":       {fewer: "1", want: "b c, b c"},
		"too few nodes remain": {fewer: "0", want: "only 2 active nodes would stay"},
	} {
		cluster := newCluster(t, 2, 3, "a", "b", "c")
		w := Observed{Shards: map[uint32]ShardView{}, Alive: map[string]bool{}}
		for _, s := range cluster.Map().Shards {
			cluster.must(t, "SHARD.FOUNDED", fmt.Sprint(s.ID))
			cluster.must(t, append([]string{"SHARD.REPLICAS", fmt.Sprint(s.ID), fmt.Sprint(cluster.Map().Shard(s.ID).Version)}, ids("a", "b", "c")...)...)
			w.Shards[s.ID] = ShardView{Status: ShardStatus{Leader: id("a")}}
		}
		delete(w.Shards, test.unled)
		if test.spare != "" {
			cluster.join(t, test.spare)
		}
		m := cluster.Map()
		for _, n := range m.Nodes {
			w.Alive[n.ID] = name(n.ID) != test.dead
		}
		before := m.Append(nil)
		next, err := Forecast(m, w, id("a"), []string{"NODE.LEAVE", id("a"), test.fewer})
		got := fmt.Sprint(err)
		if err == nil {
			var shards []string
			for _, s := range next.Shards {
				var on []string
				for _, n := range []string{"a", "b", "c", "d"} {
					if s.HasReplica(id(n)) {
						on = append(on, n)
					}
				}
				shards = append(shards, strings.Join(on, " "))
				if !s.HasReplica(s.Preferred) {
					t.Errorf("%s: shard %d prefers %q", title, s.ID, name(s.Preferred))
				}
			}
			got = strings.Join(shards, ", ")
		}
		if !strings.HasPrefix(got, test.want) || !bytes.Equal(before, m.Append(nil)) {
			t.Errorf("%s: %s, want %s and an unchanged map", title, got, test.want)
		}
	}
}
