package inspect

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&lateCmd, &censusStreams, &censusGroups, &censusParts,
}
