package metrics

import "runtime/metrics"

// MemoryInUse returns the bytes of all objects, and those that the process holds of the system.
func MemoryInUse() (heap, resident int64) {
	m := []metrics.Sample{ // runtime.ReadMemStats would stop all goroutines
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(m)
	return int64(m[0].Value.Uint64()), int64(m[1].Value.Uint64() - m[2].Value.Uint64())
}
