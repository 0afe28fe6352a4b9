package sentinel

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/format/database"
)

const (
	// interval is the time between two exchanges while no client asks.
	interval = time.Second / 2
	// settleWithin is the time for which answers wait after a doubt has begun. It covers the election after a silent death.
	settleWithin = 1200 * time.Millisecond
	// retryPause is the time between two exchanges meanwhile.
	retryPause = 20 * time.Millisecond
)

// Cluster is what a Directory needs from its node.
type Cluster interface {
	// Report describes this node, without Choices. It does not block.
	Report() Report
	// Exchange gives own to Directory.Hear on the other nodes, and returns the answers that come within a short time.
	Exchange(ctx context.Context, own Report) []Report
	// Switched tells subscribers that a name has gone from one node to another.
	Switched(name, from, to string)
	// Deposed says that this node was a master, and is none any more or cannot tell.
	Deposed()
}

// A Directory knows the masters of one node's names. Any goroutine may use it.
type Directory struct {
	names   []Name
	cluster Cluster

	surveying  chan struct{}                 // holds a value during a survey, and guards the next three fields
	doubtSince map[database.Number]time.Time // has the databases whose master is not sure
	announced  Choices                       // the masters that clients have been told
	wasMaster  bool                          // of any database, in the last settled survey

	mu      sync.Mutex
	choices Choices // guarded by mu
	next    *survey // guarded by mu; has not begun yet, so the questions that arrive now can share it
}

// survey is the result of one exchange. Its fields are final once done is closed.
type survey struct {
	done    chan struct{}
	masters Choices // lacks the databases without one
	settled bool    // nothing is gained by waiting
}

// New returns a Directory that has chosen nothing yet. Without names, it asks no cluster.
func New(names []Name, cluster Cluster) *Directory {
	return &Directory{
		names: names, cluster: cluster, surveying: make(chan struct{}, 1),
		doubtSince: make(map[database.Number]time.Time), announced: make(Choices), choices: make(Choices),
	}
}

// Names returns the names, which the caller must not change.
func (d *Directory) Names() []Name { return d.names }

// Find returns the Name with a text.
func (d *Directory) Find(text string) (Name, bool) {
	if i := slices.IndexFunc(d.names, func(n Name) bool { return n.Text == text }); i >= 0 {
		return d.names[i], true
	}
	return Name{}, false
}

// InUse reports whether a master has been chosen, here or on another node.
func (d *Directory) InUse() bool { return len(d.chosen()) > 0 }

// IsMaster reports whether a node is the master of any database.
func (d *Directory) IsMaster(node string) bool { return d.chosen().has(node) }

func (d *Directory) chosen() Choices {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.choices)
}

// Hear takes the report of another node, and returns that of this one. It does not block.
func (d *Directory) Hear(r Report) Report {
	d.adopt(r.Choices)
	return d.report()
}

func (d *Directory) adopt(choices Choices) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for db, c := range choices {
		if c.beats(d.choices[db]) {
			d.choices[db] = c
		}
	}
}

func (d *Directory) report() Report {
	r := d.cluster.Report()
	r.Choices = d.chosen()
	return r
}

// Run keeps the choices up to date for subscribers, until ctx ends.
func (d *Directory) Run(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(interval)) {
		if d.InUse() {
			d.Masters(ctx)
		}
	}
	return nil
}

// Masters returns the masters of the names' databases, which the caller must not change. It asks the nodes first, because a client
// often asks at the very moment at which its master has died, and many try only once more.
func (d *Directory) Masters(ctx context.Context) Choices {
	if len(d.names) == 0 {
		return nil
	}
	for began := time.Now(); ; {
		s := d.freshSurvey(ctx)
		if s.settled || time.Since(began) > 2*settleWithin || !tick.Sleep(ctx, retryPause) {
			return s.masters
		}
	}
}

// freshSurvey returns a survey that has begun after the call. One runs at a time, however many clients ask.
func (d *Directory) freshSurvey(ctx context.Context) *survey {
	d.mu.Lock()
	if s := d.next; s != nil {
		d.mu.Unlock()
		<-s.done
		return s
	}
	s := &survey{done: make(chan struct{})}
	d.next = s
	d.mu.Unlock()
	defer close(s.done)

	d.surveying <- struct{}{}
	defer func() { <-d.surveying }()
	d.mu.Lock()
	d.next = nil
	d.mu.Unlock()
	s.masters, s.settled = d.choose(d.exchange(ctx))
	d.announce(s.masters)
	if s.settled {
		d.noteRole(s.masters.has(d.cluster.Report().Node))
	}
	return s
}

func (d *Directory) exchange(ctx context.Context) reports {
	all := d.cluster.Exchange(ctx, d.report())
	for _, r := range all {
		d.adopt(r.Choices)
	}
	all = append(all, d.cluster.Report())
	slices.SortFunc(all, func(a, b Report) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// choose returns the masters that the reports confirm. A new choice waits for the next exchange, so that
// the chosen node knows its role before a client comes, and rival choices have met.
func (d *Directory) choose(all reports) (masters Choices, settled bool) {
	masters, settled = make(Choices), true
	chosen := d.chosen()
	for _, name := range d.names {
		db, present := name.DB, chosen[name.DB]
		node, sure := all.master(db, present.Node)
		if sure {
			delete(d.doubtSince, db)
		} else if d.doubtSince[db].IsZero() {
			d.doubtSince[db] = time.Now()
		}
		switch {
		case !sure && time.Since(d.doubtSince[db]) < settleWithin:
			settled = false
		case node == "":
		case node == present.Node:
			masters[db] = present
		default:
			d.adopt(Choices{db: {node, present.Epoch + 1}})
			settled = false
		}
	}
	return masters, settled
}

func (d *Directory) announce(masters Choices) {
	for _, name := range d.names {
		if from, to := d.announced[name.DB].Node, masters[name.DB].Node; from != "" && to != "" && from != to {
			d.cluster.Switched(name.Text, from, to)
		}
	}
	maps.Copy(d.announced, masters)
}

func (d *Directory) noteRole(isMaster bool) {
	if d.wasMaster && !isMaster {
		d.cluster.Deposed()
	}
	d.wasMaster = isMaster
}
