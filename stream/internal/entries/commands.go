package entries

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&XAdd, &XCfgSet, &xdel, &xdelex, &xfence, &xidmprecord, &xlen, &xrange, &xrevrange,
	&XRead, &xreadOn, &lastID, &xsetid, &xsched, &outdatedCmd, &rezoneCmd,
}
