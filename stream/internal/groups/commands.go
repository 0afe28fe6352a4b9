package groups

import "millrace/internal/keyspace"

// Commands lists the commands of consumer groups, and XINFO.
var Commands = []*keyspace.Command{
	&xinfo, &xack, &xackadd, &xackdel, &xalone, &xautoclaim, &xclaim, &XGroup, &xgroupCheck, &xhistory,
	&XNack, &xpending, &XReadGroup, &xreplay, &xrecall, &xreviewed, &xweigh, &cleanupCmd,
}
