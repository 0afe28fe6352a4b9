package usage

import (
	"hash/maphash"
	"sync"
	"time"
)

const (
	// period is the time for which one table counts. Rates cover the present period and the one before.
	period = 30 * time.Second
	// maxKeyBytes bounds a name. Longer ones are not counted.
	maxKeyBytes = 1 << 10
	// leastSamples is the number of samples below which a key may be there by chance.
	leastSamples = 3
)

// Keys finds the keys with the most calls in the last 30 to 60 seconds, from samples. It holds at most 1 MiB of names.
type Keys struct {
	began time.Time
	seed  maphash.Seed

	mu     sync.Mutex
	tables [2]keyTable // of the even and the odd periods; guarded by mu
}

// keyTable has the samples of one period.
type keyTable struct {
	period int64 // its number
	places [sets][ways]keyPlace
}

type keyPlace struct {
	hash           uint64
	weight         int // calls, and the weight of the key that had the place before
	calls, samples int
	name           []byte // its memory is reused
}

// NewKeys returns an empty table.
func NewKeys() *Keys { return &Keys{began: time.Now(), seed: maphash.MakeSeed()} }

// Count adds a sample that stands for so many calls. It copies key.
func (k *Keys) Count(key []byte, calls int) { k.count(key, calls, time.Since(k.began)) }

func (k *Keys) count(key []byte, calls int, now time.Duration) {
	if len(key) > maxKeyBytes {
		return
	}
	hash := maphash.Bytes(k.seed, key)
	k.mu.Lock()
	defer k.mu.Unlock()
	set := &k.table(int64(now / period)).places[hash%sets]
	p := &set[0]
	for i := range set {
		if set[i].hash == hash {
			p = &set[i]
			break
		}
		if set[i].weight < p.weight {
			p = &set[i]
		}
	}
	if p.hash != hash {
		p.hash, p.calls, p.samples, p.name = hash, 0, 0, append(p.name[:0], key...)
	}
	p.weight, p.calls, p.samples = p.weight+calls, p.calls+calls, p.samples+1
}

// table returns the table of a period, which it empties if it still has an earlier one. k.mu is held.
func (k *Keys) table(period int64) *keyTable {
	t := &k.tables[period%2]
	if t.period < period {
		t.period = period
		for i := range sets * ways {
			p := &t.places[i/ways][i%ways]
			*p = keyPlace{name: p.name}
		}
	}
	return t
}

// Rates returns the calls a second of the busiest keys, by their stored names.
func (k *Keys) Rates() map[string]float64 { return k.rates(time.Since(k.began)) }

func (k *Keys) rates(now time.Duration) map[string]float64 {
	last := int64(now / period)
	first := max(last-1, 0)
	seconds := max(now-time.Duration(first)*period, time.Second).Seconds()
	rates, samples := make(map[string]float64), make(map[string]int)
	k.mu.Lock()
	defer k.mu.Unlock()
	for n := first; n <= last; n++ {
		t := k.table(n)
		for i := range sets * ways {
			if p := &t.places[i/ways][i%ways]; p.samples > 0 {
				rates[string(p.name)] += float64(p.calls) / seconds
				samples[string(p.name)] += p.samples
			}
		}
	}
	for name, n := range samples {
		if n < leastSamples {
			delete(rates, name)
		}
	}
	return rates
}
