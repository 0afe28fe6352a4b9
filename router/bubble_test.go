package router

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// onFakeClock runs a test on a fake clock. Pebble keeps channels in a sync.Pool, and a channel of one bubble ends the process
// when another uses it. So the pools are emptied before the test and after it.
func onFakeClock(t *testing.T, test func(*testing.T)) {
	t.Helper()
	emptyPools()
	defer emptyPools()
	synctest.Test(t, test)
}

// emptyPools empties every sync.Pool, which takes two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
