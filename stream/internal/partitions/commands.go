package partitions

import "millrace/internal/keyspace"

// Commands lists the commands of roots and partitions. All are internal: routers and intents send them.
var Commands = []*keyspace.Command{
	&XChange, &xapply, &xstep, &xload, // changes
	&xlayout, &xpage, &xclose, &xsummary, &xstatus, &xgroups, &xready, &xsurvey, &xretake, &xpositions, &xknown, // for merged replies
	&xtake, &xhanded, &xearliest, &xcleared, &xtold, &xcapped, // between parents and children
	&xwant, &xallow, &xallowed, &xsettled, // the ledger
}
