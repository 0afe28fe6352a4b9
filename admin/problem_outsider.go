package admin

// The kinds of problems about processes that are no members.
var (
	ClusterMistaken = kind("cluster-mistaken", Warning, "A cluster of one node may have been founded by mistake: nodes of another cluster look for a member at its address, or its --join names one of them. Once the node is sure, the problem is critical, and it refuses writes.",
		"if the machine should belong to the other cluster, export what clients wrote here, stop this node, and start it with --join on its former directory or on a new one. If this cluster is wanted, run millrace cluster confirm, and correct --join or take the address out of the other cluster")
	CopyRefused = kind("copy-refused", Notice, "A process runs on a copy of a member's directory, at another address. The members refuse it.",
		"stop the copy, or keep it from reaching this cluster; a cluster for tests is better made with millrace backup restore")
	OutsiderRefused = kind("outsider-refused", Notice, "A node of another cluster, or one that was removed, contacts this cluster or is named by its --join. The members refuse it.",
		"correct --join on the side that has the wrong address, or stop the node that should not run")
)
