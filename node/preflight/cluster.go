package preflight

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Part is what one node tells another about itself.
type Part struct {
	Findings []Finding `json:"findings"`
	// Settings are those that must be the same on all nodes, by name.
	Settings map[string]string `json:"settings"`
	// Secrets are like Settings, but have the sums of the values, or "". A Report shows only which nodes agree.
	Secrets map[string]string `json:"secrets"`
}

// Report answers MILLRACE DOCTOR.
type Report struct {
	Findings []Finding `json:"findings"`
}

// Merge makes a Report from the parts of nodes, by ID. The missing nodes have not answered.
func Merge(parts map[string]Part, missing []string) Report {
	var all []Finding
	nodes := slices.Sorted(maps.Keys(parts))
	values := map[string]map[string][]string{} // the nodes, by setting and value
	add := func(name, value, node string) {
		if values[name] == nil {
			values[name] = map[string][]string{}
		}
		values[name][value] = append(values[name][value], fmt.Sprintf("%.8s", node))
	}
	standIns := map[string]string{"": "none"}
	for _, node := range nodes {
		for _, f := range parts[node].Findings {
			f.Check += fmt.Sprintf(" of %.8s", node)
			all = append(all, f)
		}
		for name, value := range parts[node].Settings {
			add(name, value, node)
		}
		for name, sum := range parts[node].Secrets {
			if standIns[sum] == "" {
				standIns[sum] = fmt.Sprint("secret ", len(standIns))
			}
			add(name, standIns[sum], node)
		}
	}
	for _, node := range missing {
		all = append(all, Found(fmt.Sprintf("machine of %.8s", node), true, "", "not checked, nor are its settings: the node does not answer"))
	}
	return Report{append(all, compare(values, len(nodes))...)}
}

// compare returns a finding for each setting with several values, or one that says that there is none.
func compare(values map[string]map[string][]string, nodes int) (all []Finding) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		var texts []string
		for _, value := range slices.Sorted(maps.Keys(values[name])) {
			texts = append(texts, value+" on "+strings.Join(values[name][value], " "))
		}
		if len(texts) > 1 {
			all = append(all, Found("setting "+name, false, "start all nodes with the same value", "%s", strings.Join(texts, ", ")))
		}
	}
	if all == nil && nodes > 1 {
		return []Finding{Found("settings", true, "", "the same on %d nodes: %s", nodes, strings.Join(slices.Sorted(maps.Keys(values)), ", "))}
	}
	return all
}
