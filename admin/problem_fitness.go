package admin

// The kinds of problems that keep a node from leading. A drained node and a full disk have kinds of their own.
var (
	LinkBroken = kind("link-broken", Warning, "Two nodes run, but the link between them is down, or breaks again and again. Other nodes take over their leaderships.",
		"check the network, the firewalls and the proxies between their peer addresses, and stop no other node before")
	ClientsFail = kind("clients-fail", Warning, "Commands at a node have waited in vain for a shard whose leader has answered none since, or they wait behind a full link to another node. No other problem explains that.",
		"wait if the node has just come back; otherwise read its log, and check the network from it to the leader")
	NodeUnfit = kind("node-unfit", Warning, "A node should not lead, because its flushes fail, because its disk hangs or is much slower than the others, or because a link is bad or too narrow. It hands its shards to better voters, if there are any.",
		"repair the disk or the link; the leaderships return by themselves")
	NodeRecovering = kind("node-recovering", Notice, "The disk or the links of a node work again, or its name has a new address. It leads only in an emergency until a pause has passed.",
		"wait: the pause is 10 s, and doubles with each relapse up to 160 s; after a narrow link, it is 1 to 8 minutes")
)
