package sentinel

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/internal/format/database"
)

const (
	// interval is the time between two exchanges while no client asks.
	interval = time.Second / 2
	// settleWithin is the time for which answers wait after a doubt has begun. It covers the election after a silent death.
	settleWithin = 1200 * time.Millisecond
	// retryPause is the time between two exchanges meanwhile.
	retryPause = 20 * time.Millisecond
	// fullFor is the time after being full in which a node takes no name from another full one.
	fullFor = time.Minute
)

// Cluster is what a Directory needs from its node.
type Cluster interface {
	// Report describes this node, without Choices, WasFull, Announced and Guessed. It does not block.
	Report() Report
	// Others returns the other nodes of the map, those last that are not meant to have clients. It does not block.
	Others() []string
	// Refuses reports whether the last attempt to connect to a node was refused. It does not block.
	Refuses(node string) bool
	// Exchange gives own to Directory.Hear on the other nodes, and returns the answers that come within a short time.
	Exchange(ctx context.Context, own Report) []Report
	// Switched tells subscribers that a name has gone from one node to another.
	Switched(name, from, to string)
	// Deposed says that this node was a master, and is none any more or cannot tell.
	Deposed()
	// CutOff says that this node cannot serve, while other nodes may. It is called a few times in each outage.
	// wasMaster tells whether clients have ever been sent to this node.
	CutOff(wasMaster bool)
}

// A Directory knows the masters of one node's names. Any goroutine may use it.
type Directory struct {
	names   []Name
	cluster Cluster

	changed wake.Signal // another node has brought a new choice

	surveying  chan struct{}                 // holds a value during a survey, and guards the next four fields
	doubtSince map[database.Number]time.Time // has the databases whose master is not sure
	wasMaster  bool                          // of any database, in the last settled survey
	roster     roster
	outage     outage

	mu         sync.Mutex // guards the fields below
	choices    Choices
	announced  Choices   // the masters that clients have been told
	guessed    []string  // see Report; kept until these nodes have heard of it
	fullUntil  time.Time // see Report.WasFull
	everMaster bool      // clients may have come; they stay after the name has gone, unless they listen to events
	next       *survey   // has not begun yet, so the questions that arrive now can share it
}

// A Master is the node to which the clients of a database are sent.
type Master struct {
	Choice
	// Guessed says that no node confirms it: this node is in a minority, or no node is ready. Some clients ask no
	// other Sentinel after an empty answer, so a guess serves them better.
	Guessed bool
}

// A View is what a node knows after it has asked the others. Its maps must not be changed.
type View struct {
	Masters  map[database.Number]Master // lacks a database if there is not even a guess
	Answered int                        // the nodes that have answered, this one included
	Addrs    map[string]string          // Report.Addr of the other nodes that have one
}

// survey is the result of one exchange. Its fields are final once done is closed.
type survey struct {
	View
	done    chan struct{}
	reports reports
	settled bool // nothing is gained by waiting
}

// New returns a Directory that has chosen nothing yet. Without names, it asks no cluster.
func New(names []Name, cluster Cluster) *Directory {
	return &Directory{
		names: names, cluster: cluster, changed: wake.NewSignal(), surveying: make(chan struct{}, 1),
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
	if d.adopt(r.Choices) {
		d.changed.Send()
	}
	own := d.report()
	if slices.Contains(r.Guessed, own.Node) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.everMaster = true
	}
	return own
}

func (d *Directory) adopt(choices Choices) (changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for db, c := range choices {
		if c.beats(d.choices[db]) {
			d.choices[db], changed = c, true
		}
	}
	return changed
}

func (d *Directory) report() Report {
	r := d.cluster.Report()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.everMaster = d.everMaster || d.choices.has(r.Node)
	if r.Full {
		d.fullUntil = time.Now().Add(fullFor)
	}
	r.WasFull = time.Now().Before(d.fullUntil)
	r.Choices, r.Announced, r.Guessed = maps.Clone(d.choices), maps.Clone(d.announced), slices.Clone(d.guessed)
	return r
}

// Run keeps the choices up to date for subscribers, until ctx ends.
func (d *Directory) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.changed:
		case <-time.After(tick.Until(interval)):
		}
		if d.InUse() {
			d.settledSurvey(ctx)
		}
	}
}

// Look returns the masters for a client. It asks the nodes first, because a client often asks at the very
// moment at which its master has died, and many try only once more.
func (d *Directory) Look(ctx context.Context) View {
	if len(d.names) == 0 {
		return View{}
	}
	s := d.settledSurvey(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, m := range s.Masters {
		if m.Guessed && !slices.Contains(d.guessed, m.Node) {
			d.guessed = append(d.guessed, m.Node)
		}
	}
	return s.View
}

// HandOver is for a node that is no longer ready. It returns once its names have gone to other nodes, and all nodes that answer
// have told their subscribers. It also returns if no node can take the names, or when ctx ends.
func (d *Directory) HandOver(ctx context.Context) {
	if len(d.names) == 0 {
		return
	}
	self := d.cluster.Report().Node
	namesSelf := func(r Report) bool {
		return slices.ContainsFunc(d.names, func(n Name) bool { return r.Choices[n.DB].Node == self || r.Announced[n.DB].Node == self })
	}
	canTake := func(r Report) bool { return r.Ready && r.Quorate && r.Node != self }
	for d.InUse() {
		all := d.freshSurvey(ctx).reports
		done := all.first(namesSelf) == "" || all.first(canTake) == ""
		if done || !tick.Sleep(ctx, retryPause) {
			return
		}
	}
}

func (d *Directory) settledSurvey(ctx context.Context) *survey {
	for began := time.Now(); ; {
		s := d.freshSurvey(ctx)
		if s.settled || time.Since(began) > 2*settleWithin || !tick.Sleep(ctx, retryPause) {
			return s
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
	var own Report
	var confirmed Choices
	own, s.reports = d.exchange(ctx)
	confirmed, s.settled = d.choose(s.reports)
	s.View = d.view(s.reports, confirmed)
	d.announce(confirmed)
	if s.settled {
		d.noteRole(own, s.reports, confirmed)
	}
	return s
}

// exchange returns the report of this node, and those of all that answer, with this node's.
func (d *Directory) exchange(ctx context.Context) (own Report, all reports) {
	sent := d.report()
	all = d.cluster.Exchange(ctx, sent)
	for _, r := range all {
		d.adopt(r.Choices)
	}
	own = d.report()
	all = append(all, own)
	slices.SortFunc(all, func(a, b Report) int { return strings.Compare(a.Node, b.Node) })
	others := d.cluster.Others()
	d.roster.note(all, others)

	d.mu.Lock()
	defer d.mu.Unlock()
	d.guessed = slices.DeleteFunc(d.guessed, func(node string) bool {
		hasHeard := all.has(node) && slices.Contains(sent.Guessed, node)
		return hasHeard || !slices.Contains(others, node)
	})
	return own, all
}

// view adds guesses to the confirmed masters.
func (d *Directory) view(all reports, confirmed Choices) View {
	v := View{Masters: make(map[database.Number]Master), Answered: len(all), Addrs: d.roster.addrs}
	chosen := d.chosen()
	for _, name := range d.names {
		last := chosen[name.DB]
		if c, ok := confirmed[name.DB]; ok {
			v.Masters[name.DB] = Master{Choice: c}
		} else if node := d.roster.guess(all, last.Node, d.cluster.Others(), d.cluster.Refuses); node != "" {
			v.Masters[name.DB] = Master{Choice{node, last.Epoch}, true}
		}
	}
	return v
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
	d.mu.Lock()
	before := maps.Clone(d.announced)
	d.mu.Unlock()
	for _, name := range d.names {
		if from, to := before[name.DB].Node, masters[name.DB].Node; from != "" && to != "" && from != to {
			d.cluster.Switched(name.Text, from, to)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.Copy(d.announced, masters) // only now, because a node that stops waits for it
}

// noteRole lets clients go that should ask again.
func (d *Directory) noteRole(own Report, all reports, confirmed Choices) {
	isMaster := confirmed.has(own.Node)
	relieved := own.Ready && own.WasFull // it goes on serving the clients that it has
	if d.wasMaster && !isMaster && !relieved {
		d.cluster.Deposed()
	}
	d.wasMaster = isMaster

	isolated := all.inMinority() && !isMaster // without other replicas, a minority still serves the databases that it leads
	failsAlone := own.Faulty && all.first(func(r Report) bool { return r.Ready }) != ""
	if d.outage.releaseDue(isolated || failsAlone, time.Now()) {
		d.mu.Lock()
		everMaster := d.everMaster
		d.mu.Unlock()
		d.cluster.CutOff(everMaster)
	}
}
