package books

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

var (
	seedFlag = flag.Uint64("seed", 0, "begin with this seed, in place of the usual ones")
	duration = flag.Duration("duration", 0, "go on with the next seeds for this time")
	seeds    = flag.Uint64("seeds", 1, "run so many seeds from -seed on")
)

const (
	quickSeeds = 30
	longSeeds  = 1000
	steps      = 150
)

func TestBooks(t *testing.T) {
	first, count := uint64(1), uint64(quickSeeds)
	switch {
	case *seedFlag != 0:
		first, count = *seedFlag, *seeds
	case os.Getenv("TEST_LONG") != "":
		count = longSeeds
	case testing.Short():
		count = 3
	}
	end := time.Now().Add(*duration)
	for seed := first; seed < first+count || time.Now().Before(end); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			// Pebble keeps channels in pools, and a channel must not pass from one bubble to the next. Two collections empty the pools.
			runtime.GC()
			runtime.GC()
			synctest.Test(t, func(t *testing.T) { keepBooks(t, seed) })
		})
	}
}

func keepBooks(t *testing.T, seed uint64) {
	time.Sleep(30 * 365 * 24 * time.Hour) // the fake clock begins in 2000, when IDs had fewer digits
	random := dice{rand.New(rand.NewPCG(seed, 0))}
	log := &history{t: t, seed: seed, start: time.Now(), whole: *seedFlag != 0 && *seeds == 1 && *duration == 0}
	g := newGenerator(random, newScenario(random), startCluster(t), log)
	g.setUp()
	for range steps {
		g.step()
		g.audit.check()
	}
	g.drain()
	g.audit.close()
}
