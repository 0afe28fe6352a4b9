package owner

import (
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		story string
		facts Facts
		want  Standing
		left  time.Duration
	}{
		{"a new, restored or upgraded cluster", Facts{Unclaimed: true}, Owner, 0},
		{"a restart", Facts{Distance: SameDirectory}, Owner, 0},
		{"a failover, or a moved node among running ones", Facts{Entitled: true}, Owner, 0},
		{"all machines have rebooted", Facts{Distance: SameAddress, Watched: time.Minute}, Waiting, 4 * time.Minute},
		{"and nobody has renewed the claim", Facts{Distance: SameAddress, Watched: 5 * time.Minute}, Owner, 0},
		{"a copy, while the original is down", Facts{Watched: time.Hour}, Waiting, 5 * time.Hour},
		{"the whole cluster has moved", Facts{Watched: 6 * time.Hour}, Owner, 0},
		{"a copy from before the last renewal", Facts{Rival: true, Watched: 24 * time.Hour}, Displaced, 0},
		{"a directory that was rolled back", Facts{Rival: true, Distance: SameDirectory}, Displaced, 0},
		{"a person has given the claim to another copy", Facts{Rival: true, Entitled: true}, Displaced, 0},
	} {
		if got, left := Judge(c.facts); got != c.want || left != c.left {
			t.Errorf("%s: standing %d with %v left, want %d with %v", c.story, got, left, c.want, c.left)
		}
	}
}

func TestDistance(t *testing.T) {
	here := Place{Address: "a", Inode: 1, Device: 1, Boot: "1"}
	for _, c := range []struct {
		story   string
		earlier Place
		want    Distance
	}{
		{"a restart", here, SameDirectory},
		{"a new container on the same volume", Place{"b", 1, 1, "1"}, SameDirectory},
		{"a reboot", Place{"a", 1, 2, "2"}, SameAddress},
		{"a snapshot on another machine", Place{"b", 1, 1, "2"}, Elsewhere},
		{"a snapshot on the same machine", Place{"b", 1, 2, "1"}, Elsewhere},
		{"a copy of the files at the same address", Place{"a", 2, 1, "1"}, Elsewhere},
		{"no earlier place", Place{}, Elsewhere},
	} {
		if got := here.From(c.earlier); got != c.want {
			t.Errorf("%s: distance %d, want %d", c.story, got, c.want)
		}
	}
}
