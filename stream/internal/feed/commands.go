package feed

import "millrace/internal/keyspace"

// Commands lists the commands of mirrors. All are internal.
var Commands = []*keyspace.Command{
	&mirrorCmd, &mirrorsCmd, // definitions
	&headsCmd, &headCmd, &entriesCmd, &cutsCmd, &countsCmd, &stateCmd, // reads of both clusters
	&mirroredCmd, &mirrorPartCmd, &mirrorChangeCmd, &setStateCmd, &mirrorDueCmd, &mirrorLoweredCmd, // writes to a copy
}
