package migrate

import (
	"context"
	"fmt"
	"sync"
	"time"

	"millrace/internal/base/tick"
)

const (
	// pauseLease is the time for which one CLIENT PAUSE holds the writers while the cut-over may still fail.
	pauseLease = 2 * time.Second
	// pauseRenewal is the time between two of these commands.
	pauseRenewal = 200 * time.Millisecond
)

// pause holds back the writers of one master.
//
// Redis has one pause for all who ask, and CLIENT UNPAUSE ends it for all of them: also for an operator, or for an earlier
// cut-over that has promised it. So a pause never sends that command. It renews a short lease instead, which runs out if the
// cut-over fails or dies, and the cut-over asks for more only at its end. Redis keeps the latest end that anybody has asked
// for, so a lease shortens no other pause.
//
// Writers get through if a renewal is late, so the cut-over must look for writes after it has called keep or closed the source.
type pause struct {
	source *pool
	until  time.Time // no lease goes beyond it
	kept   bool      // the source may have got the whole time, or more

	stop     context.CancelFunc
	renewing sync.WaitGroup
}

// beginPause pauses the writers of a master until release is called, but not beyond until. The caller must call release, also after an error.
func beginPause(m *master, until time.Time) (*pause, error) {
	ctx, stop := context.WithCancel(m.ctx)
	p := &pause{source: newPool(ctx, m.connect), until: until, stop: stop}
	if err := p.ask(pauseLease); err != nil {
		return p, fmt.Errorf("the source refuses CLIENT PAUSE WRITE, which is new in Redis 6.2: %w; stop the writers, and leave out --pause-source", err)
	}
	p.renewing.Go(func() {
		for tick.Sleep(ctx, pauseRenewal) && time.Now().Before(until) {
			_ = p.ask(pauseLease) // the next one may succeed
		}
	})
	return p, nil
}

// ask pauses the writers for d from now, or for the time that is left.
func (p *pause) ask(d time.Duration) error {
	d = max(min(d, time.Until(p.until)), 0)
	_, err := p.source.do("CLIENT", "PAUSE", fmt.Sprint(d.Milliseconds()+1), "WRITE")
	return err
}

// keep makes the pause last for its whole time, whatever becomes of this process.
func (p *pause) keep() error {
	p.kept = true
	return p.ask(time.Until(p.until))
}

// release stops the renewals. Unless the pause is kept, it waits until the last lease has run out.
func (p *pause) release() {
	p.stop()
	p.renewing.Wait()
	if !p.kept {
		time.Sleep(min(pauseLease, time.Until(p.until)))
	}
}
