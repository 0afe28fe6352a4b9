package monitor

import (
	"time"

	"millrace/node/internal/census"
	"millrace/node/internal/gather"
	"millrace/node/internal/history"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/internal/subcommand"
	"millrace/raftlog"
	"millrace/router"
)

// Env is what a Monitor needs of its node.
type Env struct {
	Members  *members.Roster
	Replicas *replicas.Set
	Gatherer *gather.Gatherer
	Router   *router.Router
	Census   *census.Census
	Chooser  *census.Chooser // of the streams, groups and queues that have metrics
	Events   *history.Events
	Log      *raftlog.DB // for the times of its syncs

	Expiries    func() []time.Time // of the certificates of the listeners
	MemoryBytes int64              // the node's budget
}

// Monitor runs MILLRACE STREAMS, GROUPS, QUEUES, HISTORY and EVENTS, and makes the metrics of streams, groups and queues.
type Monitor struct {
	Listings *Listings
	Recorder *Recorder
	events   *eventLog
}

// New returns a monitor with an empty history.
func New(env Env) *Monitor {
	return &Monitor{
		Listings: &Listings{env},
		Recorder: &Recorder{Env: env, series: newSeries(), trends: census.NewTrends(int(env.MemoryBytes / trendShare))},
		events:   &eventLog{logged: env.Events, gatherer: env.Gatherer},
	}
}

// Commands returns the subcommands of MILLRACE that m runs.
func (m *Monitor) Commands() subcommand.Table {
	return subcommand.Table{
		"streams": {Usage: "STREAMS [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]", Summary: "List streams with their sizes, rates and lags.", Max: 9, Run: showListing(m.Listings, "streams", census.Streams)},
		"groups":  {Usage: "GROUPS [MATCH pattern] [SORT by [DESC]] [OFFSET n] [COUNT n]", Summary: "List the groups of the streams that match.", Max: 9, Run: showListing(m.Listings, "groups", census.Groups)},
		"queues":  {Usage: "QUEUES [MATCH pattern] [DB n] [SORT by [DESC]] [OFFSET n] [COUNT n]", Summary: "List the lists and sorted sets of all databases, with their depths, rates and workers.", Max: 11, Run: m.Listings.showQueues},
		"history": {Usage: "HISTORY series [series ...] [STREAM key [GROUP name] | QUEUE key] [LAST seconds]", Summary: "Show how numbers of each node, or of a stream, a group or a queue, have changed.", Min: 1, Max: maxSeries + 2, Run: m.Recorder.show},
		"events":  {Usage: "EVENTS [AFTER id] [COUNT n]", Summary: "Show elections, moves and warnings of all nodes.", Max: 4, Run: m.events.show},
	}
}

// Parts returns the requests that m answers for a gather.Gatherer.
func (m *Monitor) Parts() subcommand.Table {
	return subcommand.Table{
		"streams":      {Min: 1, Max: 10, Run: listingPart(m.Listings, census.Streams)},
		"groups":       {Min: 1, Max: 10, Run: listingPart(m.Listings, census.Groups)},
		"queues":       {Min: 1, Max: 12, Run: listingPart(m.Listings, census.Queues)},
		"queuehistory": {Min: 2, Max: maxSeries + 3, Run: m.Recorder.queuePart},
		"overdue":      {Run: m.Listings.overduePart},
		"history":      {Min: 1, Max: maxSeries + 2, Run: m.Recorder.part},
		"events":       {Max: 4, Run: m.events.part},
	}
}
