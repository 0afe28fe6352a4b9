package diff

import "strconv"

// sketches makes commands on HyperLogLogs. They share their keys with other types, and with the commands that edit strings.
func (g *gen) sketches() []string {
	key := g.str()
	other := func() []string { return []string{beside(key, g.n(stringKey, zsetKey))} }
	if g.odds(50) {
		key = other()[0]
	}
	switch g.n(0, 11) {
	case 0, 1:
		return append([]string{"PFADD", key}, g.elements()...)
	case 2, 3, 4: // enough for the dense encoding, at times
		words := []string{"PFADD", key}
		for range g.n(0, 40) * g.n(0, 60) {
			words = append(words, strconv.Itoa(g.n(0, 100_000)))
		}
		return words
	case 5, 6:
		return []string{"PFCOUNT", key}
	case 7:
		return append([]string{"PFCOUNT"}, g.several(other)...)
	case 8, 9:
		return append([]string{"PFMERGE"}, g.several(other)...)
	}
	return []string{g.one("GET", "GET", "DEL"), key}
}
