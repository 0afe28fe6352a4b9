package router

import "sync/atomic"

// A gate is a mutex whose holder may pause. It costs as little as a sync.Mutex while it is free, but its waiters wait
// on a channel, because the fake clock of the tests stands still while a goroutine waits for a sync.Mutex.
type gate struct {
	users    atomic.Int32  // the holder and the waiters
	handover chan struct{} // lets one waiter in; it has room for one
}

func (g *gate) Lock() {
	if g.users.Add(1) > 1 {
		<-g.handover
	}
}

func (g *gate) TryLock() bool { return g.users.CompareAndSwap(0, 1) }

func (g *gate) Unlock() {
	if g.users.Add(-1) > 0 {
		g.handover <- struct{}{}
	}
}
