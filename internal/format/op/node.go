package op

// The commands of a node's census and of its mirrors.
const (
	NameCensus        = "_CENSUS"
	NameCensusAges    = "_CENSUSAGES"
	NameCensusGroups  = "_CENSUSGROUPS"
	NameCensusLeases  = "_CENSUSLEASES"
	NameCensusParts   = "_CENSUSPARTS"
	NameCensusStamps  = "_CENSUSSTAMPS"
	NameCensusStreams = "_CENSUSSTREAMS"
	NameMirror        = "_MIRROR"
	NameMirrorChange  = "_MIRRORCHANGE"
	NameMirrored      = "_MIRRORED"
	NameMirrorPart    = "_MIRRORPART"
	NameMirrors       = "_MIRRORS"
)

// Census reads a page of the streams, lists and sorted sets of a shard. The first cursor is empty.
func Census(cursor []byte) Command { return Command{[]byte(NameCensus), cursor} }

// CensusStreams reads the rows of the first of some streams.
func CensusStreams(keys []string) Command { return with(Command{[]byte(NameCensusStreams)}, keys) }

// CensusAges reads how long the oldest elements of the first of some keys have waited.
func CensusAges(keys []string) Command { return with(Command{[]byte(NameCensusAges)}, keys) }

// CensusLeases reads the number of a shard's keys, and its leases.
func CensusLeases() Command { return Command{[]byte(NameCensusLeases)} }

// CensusStamps reads the counters of a shard that move when its partitions change.
func CensusStamps() Command { return Command{[]byte(NameCensusStamps)} }

// CensusGroups reads some groups of a stream, from a name on.
func CensusGroups(key, from string) Command {
	return Command{[]byte(NameCensusGroups), []byte(key), []byte(from)}
}

// CensusParts reads the rows of partitions, those of the first one from the group from on.
func CensusParts(from string, partitions []string) Command {
	return with(Command{[]byte(NameCensusParts), []byte(from)}, partitions)
}

// Feed reads a shard for the mirror of another cluster. kind is a question of MILLRACE FEED, such as HEADS.
func Feed(kind string, args []string) Command { return with(Command{[]byte("_" + kind)}, args) }

// Mirror changes the state of a mirror. With a source, which is "prefix from cluster [TAGGED]", it creates the mirror.
func Mirror(name, state string, source ...string) Command {
	return with(Command{[]byte(NameMirror), []byte(name), []byte(state)}, source)
}

// MirrorBehind notes since when a mirror is behind its source. Zero says that it has caught up.
func MirrorBehind(name string, sinceMS int64) Command {
	return append(Mirror(name, "BEHIND"), signed(sinceMS))
}

// MirrorCopied notes that the source of a paused mirror has copied all that clients wrote here.
func MirrorCopied(name string) Command { return Mirror(name, "COPIED") }

// MirrorRenew gives a mirror a new epoch, if it still has this one.
func MirrorRenew(name string, epoch uint64) Command {
	return append(Mirror(name, "RENEW"), unsigned(epoch))
}

// MirrorChange is [XChange] for a mirror, if the root still has this value number. An origin above 0 becomes the root's.
func MirrorChange(root string, epoch, number, origin uint64, change []string) Command {
	return with(Command{[]byte(NameMirrorChange), []byte(root), unsigned(epoch), unsigned(number), unsigned(origin)}, change)
}

// Mirrored guards a call: the commands behind it may write to a mirrored stream if that still ends with the ID last.
func Mirrored(key string, epoch uint64, last []byte, origin uint64) Command {
	return Command{[]byte(NameMirrored), []byte(key), unsigned(epoch), last, unsigned(origin)}
}

// MirrorPart is [Mirrored] for the partition with a value number.
func MirrorPart(key string, epoch uint64, last []byte, origin, number uint64) Command {
	return Command{[]byte(NameMirrorPart), []byte(key), unsigned(epoch), last, unsigned(origin), unsigned(number)}
}

// Mirrors reads the mirrors of a shard, as JSON.
func Mirrors() Command { return Command{[]byte(NameMirrors)} }
