package retention

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&xtrim,
}
