package hll

import "math"

// All replicas must compute the same count. So this file uses only operations that IEEE 754 rounds exactly, and each product
// that is added to something is converted to float64 first. Otherwise Go may fuse the two on some processors, and round once.

// estimate returns the number of elements by the improved raw estimator of Otmar Ertl, which Redis has used since version 5.
// An estimate beyond 63 bits needs forged registers. It becomes math.MinInt64, as in Redis on amd64.
func (all *registers) estimate() int64 {
	const m, alpha float64 = numRegisters, 1 / (2 * math.Ln2)
	var histogram [maxRegister + 1]int
	for _, rank := range all {
		histogram[rank]++
	}
	z := float64(m * tau(float64(numRegisters-histogram[maxRank])/m))
	for rank := maxRank - 1; rank > 0; rank-- {
		z = float64((z + float64(histogram[rank])) / 2)
	}
	z += float64(m * sigma(float64(histogram[0])/m))
	if n := math.Round(alpha * m * m / z); n < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// sigma corrects for the share x of registers that are zero. It is x + x² + 2x⁴ + 4x⁸ + …
func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	sum := x
	for weight := 1.0; ; weight *= 2 {
		x = float64(x * x)
		next := sum + float64(x*weight)
		if next == sum {
			return sum
		}
		sum = next
	}
}

// tau corrects for the registers that have maxRank; x is the share of the others. It is (1 - x - (1-√x)²/2 - (1-√√x)²/4 - …) / 3.
func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	sum := 1 - x
	for weight := 0.5; ; weight /= 2 {
		x = math.Sqrt(x)
		next := sum - float64(float64((1-x)*(1-x))*weight)
		if next == sum {
			return sum / 3
		}
		sum = next
	}
}
