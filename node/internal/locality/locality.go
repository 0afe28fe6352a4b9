// Package locality compares the places of nodes. A locality lists them from the largest to the smallest,
// as in "region=eu,zone=a". Package placement checks its syntax.
package locality

import (
	"slices"
	"strings"
)

// Within reports whether a locality has all of the given places. "region=eu,zone=a" is within "region=eu"
// and within "zone=a". Every locality is within "".
func Within(locality, places string) bool {
	if places == "" {
		return true
	}
	own := strings.Split(locality, ",")
	for place := range strings.SplitSeq(places, ",") {
		if !slices.Contains(own, place) {
			return false
		}
	}
	return true
}

// AvoidableMajority returns the largest place that holds a majority of the voters, although the nodes have room
// for as many voters without a majority in any place of that size. Otherwise it returns "". Both arguments are localities.
func AvoidableMajority(voters, nodes []string) string {
	minority := len(voters) / 2
	for depth := 1; ; depth++ {
		votes, _ := count(voters, depth)
		if len(votes) == 0 {
			return ""
		}
		hosts, room := count(nodes, depth)
		for _, n := range hosts {
			room += min(n, minority)
		}
		for place, n := range votes {
			if n > max(minority, 1) && room >= len(voters) {
				return place
			}
		}
	}
}

// count counts localities by their first depth places. Those with fewer places are alone, because they share that place with nobody.
func count(localities []string, depth int) (byPlace map[string]int, alone int) {
	byPlace = make(map[string]int)
	for _, l := range localities {
		places := strings.Split(l, ",")
		if l == "" || len(places) < depth {
			alone++
			continue
		}
		byPlace[strings.Join(places[:depth], ",")]++
	}
	return byPlace, alone
}
