package command

// Share is the value of the option _SHARE, by which a router says that an XREADGROUP is one piece of a client's read. The shard
// cannot know then what the consumer holds in the other pieces; see router/xread_isolation.go.
type Share uint8

// The shares. Their numbers are in the log.
const (
	// ShareWhole is a read without the option. The shard decides about last deliveries.
	ShareWhole Share = iota
	// ShareUnchecked is ShareOrdinary, but the read is refused if a last delivery is due or running, or if the consumer is watched.
	ShareUnchecked
	// ShareOrdinary gives anything but a last delivery.
	ShareOrdinary
	// ShareLast gives a last delivery or nothing.
	ShareLast
	// ShareSurvey makes _XREADY answer the consumer's standing in each stream.
	ShareSurvey
	// ShareWatch gives nothing, and marks the consumer as watched.
	ShareWatch
	// ShareUnwatch gives nothing, and removes that mark.
	ShareUnwatch
)
