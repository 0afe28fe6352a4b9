package node

import (
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/router"
)

// operations returns the subcommands of MILLRACE, with which an administrator operates the cluster. Any
// node runs them, and `millrace` has a subcommand for each. The larger subsystems list their own.
func (s *services) operations() subcommand.Table {
	own := subcommand.Table{
		"status":           {Usage: "STATUS", Summary: "Show nodes, shards, leaders and problems.", Run: s.health.ShowStatus},
		"ready":            {Usage: "READY", Summary: "Tell whether this node serves clients, or why not.", Run: s.health.ShowReady},
		"doctor":           {Usage: "DOCTOR", Summary: "Check the machine of each node, and compare the settings of the nodes.", Run: s.doctor.show},
		"cluster confirm":  {Usage: "CLUSTER CONFIRM", Summary: "Let a node that seems to have founded its cluster by mistake take writes.", Run: s.founding.Confirm},
		"secret compare":   {Usage: "SECRET COMPARE mark [mark ...]", Summary: "Tell which of these marks the cluster secrets of each node have.", Min: 1, Max: 4, Run: s.credentials.secretCompare},
		"upgrade status":   {Usage: "UPGRADE STATUS", Summary: "Show the version and the feature levels of each node, and the cluster's active level.", Run: s.upgrades.show},
		"upgrade finalize": {Usage: "UPGRADE FINALIZE", Summary: "Raise the active level. After that, no node can go back to the version before.", Run: s.upgrades.finalizeNow},
		"upgrade auto":     {Usage: "UPGRADE AUTO ON|OFF", Summary: "Finalize each upgrade as soon as all nodes have the new version, or only by hand.", Min: 1, Max: 1, Run: s.upgrades.setAuto},
	}
	return subcommand.Join(own, s.operator.Commands(), s.monitor.Commands(), s.usage.Commands(), s.digests.Commands(), s.vacuum.Commands(), s.mirrors.Commands(), s.backups.Commands(), s.tier.Commands())
}

// parts returns the requests that a node answers about itself; see package gather.
func (s *services) parts(r *router.Router) subcommand.Table {
	own := subcommand.Table{
		"doctor":            {Run: s.doctor.part},
		"password":          {Min: 1, Max: 2, Run: s.passwordFiles.History.Part},
		"outsiders":         {Run: s.outsiders.Part},
		"passwordfile":      {Run: s.passwordFiles.Part},
		"reach":             {Run: s.reaches.Part},
		"policies":          {Run: s.policies.Part},
		"fitness":           {Min: 2, Max: 2, Run: s.fitness.Part},
		"greet":             {Min: 1, Max: 1, Run: s.name.Part},
		gather.SentinelPart: {Min: 1, Max: 1, Run: s.sentinels.part},
	}
	return subcommand.Join(own, routerParts(r), s.operator.Parts(), s.monitor.Parts(), s.usage.Parts(), s.digests.Parts(), s.vacuum.Parts(), s.mirrors.Parts(), s.backups.Parts(), s.tier.Parts())
}
