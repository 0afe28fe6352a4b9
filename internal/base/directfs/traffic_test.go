package directfs

import (
	"testing"
	"time"
)

func TestTraffic(t *testing.T) {
	const sync = 200 * time.Microsecond
	var tr traffic
	now := time.Unix(1, 0)
	for _, phase := range []struct {
		name         string
		bytes, every int // one write in so many follows at once; 0: none does
		dense        bool
	}{
		{"a lone client", PageBytes, 0, false},
		{"now and then two", PageBytes, 30, false},
		{"many clients", PageBytes, 2, true},
		{"fewer, which changes nothing", PageBytes, 30, true},
		{"large writes", 2 * PageBytes, 1, false},
		{"small ones again", PageBytes, 1, true},
		{"alone again", PageBytes, 0, false},
	} {
		for i := range 600 {
			if phase.every == 0 || i%phase.every != 0 {
				now = now.Add(sync / 2)
			}
			tr.write(now, phase.bytes)
			now = now.Add(sync)
			tr.synced(now)
		}
		if tr.dense != phase.dense {
			t.Errorf("%s: %+v", phase.name, tr)
		}
	}
}
