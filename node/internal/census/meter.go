package census

import (
	"slices"

	"millrace/admin"
)

// meter turns a counter into a rate. The zero meter knows neither.
type meter struct {
	base         int64   // the counter at the last sample
	rate         float64 // a second, between the last two samples
	based, rated bool    // whether base and rate are known
}

// moves reports whether a sample of a count, which may be admin.Unknown, would change m.
func (m *meter) moves(count int64) bool {
	if count == admin.Unknown {
		return m.based
	}
	return !m.rated || m.rate != 0 || m.base != count
}

// sample takes the count, some seconds after the last one.
func (m *meter) sample(count int64, seconds float64) {
	was := *m
	*m = meter{base: count, based: count != admin.Unknown}
	if was.based && m.based {
		m.rate, m.rated = float64(max(count-was.base, 0))/seconds, true
	}
}

// perSecond returns the rate, or admin.Unknown.
func (m *meter) perSecond() float64 {
	if !m.rated {
		return admin.Unknown
	}
	return m.rate
}

// trendPoints is the length of the trend in a row.
const trendPoints = 30

// trendMoves reports whether one more point would change a trend.
func trendMoves(trend []float32, v int64) bool {
	return len(trend) < trendPoints || slices.ContainsFunc(trend, func(p float32) bool { return p != float32(v) })
}

// withPoint returns a copy of a trend with one more point, which came some seconds after the last one.
func withPoint(trend []float32, v int64, seconds float64) (longer []float32, stepSeconds int) {
	if trend != nil {
		stepSeconds = int(seconds + 0.5)
	}
	return slices.Concat(trend[max(len(trend)+1-trendPoints, 0):], []float32{float32(v)}), stepSeconds
}
