// Package wake tells a goroutine that it has work, without waiting for it.
package wake

// Signal wakes the goroutine that receives from it. Signals sent before that goroutine
// looks count as one, so sending never blocks.
type Signal chan struct{}

// NewSignal returns a signal that has not been sent.
func NewSignal() Signal { return make(Signal, 1) }

// Send wakes the receiver, now or when it next looks.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default: // one is on its way already
	}
}
