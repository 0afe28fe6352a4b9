package inspect

import "millrace/internal/keyspace"

// Commands lists the reads of the census, and _LATE. All are internal.
var Commands = []*keyspace.Command{
	&lateCmd, &censusStreams, &censusGroups, &censusParts,
}
