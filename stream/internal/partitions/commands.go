package partitions

import "millrace/internal/keyspace"

// Commands are the commands of this package.
var Commands = []*keyspace.Command{
	&xapply, &xcapped, &XChange, &xcleared, &xclose, &xearliest, &xgroups, &xhanded, &xknown, &xlayout, &xload, &xpage, &xpositions,
	&xready, &xretake, &xstatus, &xstep, &xsummary, &xsurvey, &xtake, &xtold, &xallow, &xallowed, &xsettled, &xwant,
}
