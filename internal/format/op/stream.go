package op

// The commands about streams and their partitions. XHISTORY, XREADON, XREADY, XRECALL and XWEIGH have no constructor, because they take
// the arguments of a client's read, which command.Read writes. XKNOWN takes those of an XADD.
const (
	NameXChange     = "_XCHANGE"
	NameXClose      = "_XCLOSE"
	NameXAlone      = "_XALONE"
	NameXGroupCheck = "_XGROUPCHECK"
	NameXGroups     = "_XGROUPS"
	NameXHistory    = "_XHISTORY"
	NameXKnown      = "_XKNOWN"
	NameXLastID     = "_XLASTID"
	NameXLayout     = "_XLAYOUT"
	NameXAdopt      = "_XADOPT"
	NameXLoad       = "_XLOAD"
	NameXPage       = "_XPAGE"
	NameXPositions  = "_XPOSITIONS"
	NameXReadOn     = "_XREADON"
	NameXReady      = "_XREADY"
	NameXRecall     = "_XRECALL"
	NameXRetake     = "_XRETAKE"
	NameXReviewed   = "_XREVIEWED"
	NameXSettled    = "_XSETTLED"
	NameXStatus     = "_XSTATUS"
	NameXSummary    = "_XSUMMARY"
	NameXSurvey     = "_XSURVEY"
	NameXWeigh      = "_XWEIGH"
)

// XChange begins a change of the partitioned stream root: CREATE, SCALE, DEL, or a client's XGROUP or XCFGSET.
func XChange(root []byte, change [][]byte) Command {
	return with(Command{[]byte(NameXChange), root}, change)
}

// XSettled asks whether the limits of a group of the partitioned stream root are at rest.
func XSettled(root, group []byte) Command { return Command{[]byte(NameXSettled), root, group} }

// XAlone asks whether the latest delivery of a pending entry must be alone in its reply.
func XAlone(key, group, id []byte) Command { return Command{[]byte(NameXAlone), key, group, id} }

// XGroupCheck asks for each key whether it is a stream with the group.
func XGroupCheck(group []byte, keys [][]byte) Command {
	return with(Command{[]byte(NameXGroupCheck), group}, keys)
}

// XGroups describes the groups of a partition.
func XGroups(partition []byte) Command { return Command{[]byte(NameXGroups), partition} }

// XLastID reads the last ID of each stream. A key of another type refuses it.
func XLastID(keys [][]byte) Command { return with(Command{[]byte(NameXLastID)}, keys) }

// XLayout reads the layout of a partitioned stream. It answers null for any other key.
func XLayout(root []byte) Command { return Command{[]byte(NameXLayout), root} }

// XReviewed counts a delivery of the history that XHISTORY has answered with most and seal. read is the XREADGROUP.
func XReviewed(most, seal []byte, read [][]byte) Command {
	return with(Command{[]byte(NameXReviewed), most, seal}, read[1:])
}

// The next four commands end with the names of one or more partitions, which the caller appends.

// XClose raises the watermarks of partitions to id.
func XClose(id []byte) Command { return Command{[]byte(NameXClose), id} }

// XPage reads a page of entries from each partition, as an encoded query describes it.
func XPage(query []byte) Command { return Command{[]byte(NameXPage), query} }

// XPositions reads how far the groups of each partition have come.
func XPositions() Command { return Command{[]byte(NameXPositions)} }

// XStatus reads the length of each partition, and the number of its waiting groups.
func XStatus() Command { return Command{[]byte(NameXStatus)} }

// XSummary reads the fields of XINFO STREAM of each partition. With a count of -1 it leaves out the details of groups.
func XSummary(count int64, maxBytes int) Command {
	return Command{[]byte(NameXSummary), signed(count), signed(int64(maxBytes))}
}

// A Claim says which pending entries a consumer wants, and what for.
type Claim struct {
	Group, Consumer, Purpose, MinIdleMS []byte
}

// Survey lists at most count pending entries of a partition, from an ID on.
func (c *Claim) Survey(partition, from []byte, count int) Command {
	return Command{[]byte(NameXSurvey), partition, c.Group, c.Consumer, c.Purpose, c.MinIdleMS, from, signed(int64(count))}
}

// Retake gives the consumer entries that Survey has listed. The caller appends their IDs.
func (c *Claim) Retake(partition []byte) Command {
	return Command{[]byte(NameXRetake), partition, c.Group, c.Consumer, c.Purpose, c.MinIdleMS}
}

// XLoad adds the piece with a number to the draft of a partition.
func XLoad(draft, number, payload []byte) Command {
	return Command{[]byte(NameXLoad), draft, number, payload}
}

// XAdopt turns a draft into an ordinary stream. args are those of XPART ADOPT.
func XAdopt(args [][]byte) Command { return append(Command{[]byte(NameXAdopt)}, args...) }
