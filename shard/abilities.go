package shard

import "millrace/internal/format/ability"

// A Machine may also implement any of these interfaces. Their methods are described where they are declared:
// go doc millrace/internal/format/ability.
type (
	Leveled     = ability.Leveled          // it has commands that depend on the feature level
	Metered     = ability.Metered          // it counts the work of a call
	Coalescer   = ability.Coalescer        // it stores the effects of a record's calls together
	Causal      = ability.Causal           // it has commands that follow from records of other shards
	Blocker     = ability.Blocker[Blocked] // it has blocking commands
	Timed       = ability.Timed            // it changes by the passing of time alone
	Leaser      = ability.Leaser           // it has leases, which end unless they are confirmed
	Shortener   = ability.Shortener        // it can divide the work that is due
	Tiered      = ability.Tiered           // it may need cold entries
	Splitter    = ability.Splitter         // it can be split
	Sizer       = ability.Sizer            // it can bound the memory of a read's replies
	Keyed       = ability.Keyed            // it has commands with keys
	Publisher   = ability.Publisher        // it publishes messages
	Marker      = ability.Marker           // it has a command that asks for a Verification
	Coordinator = ability.Coordinator      // it stores work for other shards
)

// abilities holds the optional interfaces of a Machine. They are looked up once, when its shard is opened.
type abilities = ability.Set[Blocked]
