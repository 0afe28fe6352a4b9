package groups

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&xinfo, &xack, &xackadd, &xackdel, &xalone, &xautoclaim, &xclaim, &XGroup, &xgroupCheck, &xhistory,
	&XNack, &xpending, &XReadGroup, &xreplay, &xrecall, &xreviewed, &xweigh, &cleanupCmd,
}
