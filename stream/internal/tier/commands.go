package tier

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&tierBegin, &tierCommit, &tierDrop, &tierForget, &tierGarbage, &tierLoad, &tierRead, &tierSegments, &tierSweep, &tierUsed, &tierWork,
}
