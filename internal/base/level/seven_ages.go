package level

// MinIDsSpareHeldBack brings _XPOSITIONS, by which the MINID of a partitioned stream spares the entries that a group has yet to deliver.
const MinIDsSpareHeldBack = Seven

// AgesOutlastSteps lets trims by age and the UNTIL of a schedule wait after a step of the clock. Records tell of a start of their
// author, and the system record keeps the steps.
const AgesOutlastSteps = Seven
