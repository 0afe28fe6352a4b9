package streams

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var entriesCommandList = []*keyspace.Command{
	&xadd, &xcfgset, &xdel, &xdelex, &xfence, &xidmprecord, &xlen, &xrange, &xrevrange, &xsetid, &xsched, &outdatedCmd, &rezoneCmd,
}

// Commands are the commands of this package.
var groupsCommandList = []*keyspace.Command{
	&xinfo, &xread, &xreadOn, &lastID, &xack, &xackadd, &xackdel, &xalone, &xautoclaim, &xclaim, &xgroup, &xgroupCheck, &xhistory,
	&xnack, &xpending, &xreadgroup, &xreplay, &xrecall, &xreviewed, &xweigh, &cleanupCmd,
}

// Commands are the commands of this package.
var retentionCommandList = []*keyspace.Command{
	&xtrim,
}

// Commands are the commands of this package.
var inspectCommandList = []*keyspace.Command{
	&lateCmd, &censusStreams, &censusGroups, &censusParts,
}

// Commands are the commands of this package.
var dumpCommandList = []*keyspace.Command{
	&xadopt,
}

// Commands are the commands of this package.
var partitionsCommandList = []*keyspace.Command{
	&xapply, &xcapped, &xchange, &xcleared, &xclose, &xearliest, &xgroups, &xhanded, &xknown, &xlayout, &xload, &xpage, &xpositions,
	&xready, &xretake, &xstatus, &xstep, &xsummary, &xsurvey, &xtake, &xtold, &xallow, &xallowed, &xsettled, &xwant,
}

// Commands are the commands of this package.
var tierCommandList = []*keyspace.Command{
	&tierBegin, &tierCommit, &tierDrop, &tierForget, &tierGarbage, &tierLoad, &tierRead, &tierSegments, &tierSweep, &tierUsed, &tierWork,
}

// Commands are the commands of this package.
var feedCommandList = []*keyspace.Command{
	&mirrorCmd, &mirrorsCmd, &mirrored, &mirrorPart, &mirrorChange, &headCmd, &headsCmd, &entriesCmd, &cutsCmd, &countsCmd,
	&mirrorDue,
	&stateCmd, &setStateCmd,
}
