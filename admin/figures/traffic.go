package figures

import "millrace/admin"

// TrafficCells returns the three rates of t, and then its three totals: commands, bytes in, and bytes out.
// If partial is set, each known figure ends with "+", because it may be too low.
func TrafficCells(t *admin.Traffic, partial bool) (rates, totals []string) {
	show := func(v float64, format func(float64) string) string {
		switch {
		case v == admin.Unknown:
			return unknown
		case partial:
			return format(v) + "+"
		}
		return format(v)
	}
	size := func(v float64) string { return admin.Size(uint64(v + 0.5)) }
	count := func(v float64) string { return admin.Number(int64(v)) }
	rates = []string{show(t.CommandRate, admin.Rate), show(t.InRate, size), show(t.OutRate, size)}
	totals = []string{show(float64(t.Commands), count), show(float64(t.BytesIn), size), show(float64(t.BytesOut), size)}
	return rates, totals
}
