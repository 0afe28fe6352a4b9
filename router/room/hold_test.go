package room

import (
	"testing"
	"time"
)

func TestHold(t *testing.T) {
	const calm = int(CalmTime / time.Second)
	// A phase lasts for some seconds. It begins with freeMiB, and uses and refuses so many KiB in each second.
	type phase struct {
		seconds, freeMiB, usedKiB, refusedKiB int
		held                                  bool // at its end
	}
	resumed := phase{calm + 1, 704, 0, 0, false}
	for name, phases := range map[string][]phase{
		"taking stops at half of the reserve":     {{1, 1024, 0, 0, false}, {1, 1023, 0, 0, true}},
		"workers resume after the calm time":      {{calm, 704, 0, 0, true}, {1, 704, 0, 0, false}},
		"slow producers let them resume":          {{calm + 1, 704, 500, 0, false}},
		"fast producers do not":                   {{5 * calm, 704, 1000, 0, true}},
		"they stop again in the middle":           {resumed, {1, 480, 0, 0, false}, {1, 479, 0, 0, true}, {calm, 479, 0, 0, false}},
		"the line rises with the free bytes":      {resumed, {1, 1200, 0, 0, false}, {1, 728, 0, 0, false}, {1, 727, 0, 0, true}},
		"and is back once there is room":          {resumed, {1, 2048, 0, 0, false}, {1, 1023, 0, 0, true}},
		"more room ends the hold at once":         {{1, 704, 0, 0, true}, {1, 1024, 0, 0, false}},
		"refused producers are worth an attempt":  {{calm + 1, 704, 0, 10_000, false}},
		"but not with the last room":              {{5 * calm, 500, 0, 10_000, true}, {calm + 1, 500, 0, 0, false}},
		"jobs could not be kept with little room": {{5 * calm, 319, 0, 0, true}, {calm, 320, 0, 0, false}},
	} {
		h, now := hold{}, start
		for i, p := range phases {
			for second := range p.seconds {
				now = now.Add(time.Second)
				h.step(now, Disk{FreeBytes: uint64(p.freeMiB<<20 - second*p.usedKiB<<10), ReserveBytes: 2 << 30}, uint64(p.refusedKiB<<10))
			}
			if h.held() != p.held {
				t.Errorf("%s: after phase %d, held is %t", name, i, h.held())
			}
		}
	}
}
