package feed

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&mirrorCmd, &mirrorsCmd, &mirrored, &mirrorPart, &mirrorChange, &headCmd, &headsCmd, &entriesCmd, &cutsCmd, &countsCmd,
	&mirrorDue,
	&stateCmd, &setStateCmd,
}
