package console

import (
	"slices"
	"strings"
)

// menuPage is a page that the top bar leads to.
type menuPage struct {
	group, title string
	path         string // below /ui/
	command      string // a user who may not run it gets no link
	fill         func(*view) error
}

// menu has the pages of the top bar. Its first row shows the groups, and its second row the pages of the present group.
var menu = []menuPage{
	{"Overview", "Overview", "", "", overviewPage},

	{"Queues", "Queues", "queues", "MILLRACE GROUPS", queuesPage},
	{"Queues", "Groups", "groups", "MILLRACE GROUPS", groupsPage},

	{"Data", "Streams", "streams", "MILLRACE STREAMS", streamsPage},
	{"Data", "Keys", "keys", "SCAN 0", keysPage},

	{"Cluster", "Nodes", "nodes", "MILLRACE STATUS", nodesPage},
	{"Cluster", "Shards", "shards", "MILLRACE STATUS", shardsPage},
	{"Cluster", "Usage", "usage", "MILLRACE HOTKEYS", usagePage},
	{"Cluster", "Events", "events", "MILLRACE EVENTS", eventsPage},

	{"Storage", "Backups", "backups", "MILLRACE BACKUPS", backupsPage},
	{"Storage", "Mirrors", "mirrors", "MILLRACE MIRRORS", mirrorsPage},
	{"Storage", "Tier", "tier", "MILLRACE TIERING", tierPage},

	{"Server", "Clients", "clients", "CLIENT LIST", clientsPage},
	{"Server", "Slow log", "slowlog", "SLOWLOG GET", slowLogPage},
	{"Server", "Settings", "settings", "CONFIG GET *", settingsPage},
	{"Server", "Users", "users", "ACL LIST", usersPage},
}

// innerPages has the pages that only other pages lead to, by their patterns for http.ServeMux.
var innerPages = map[string]func(*view) error{
	"GET /ui/stream":       streamPage,
	"GET /ui/entry":        entryPage,
	"GET /ui/tail":         tailPage,
	"GET /ui/export":       export,
	"GET /ui/group":        groupPage,
	"GET /ui/key":          keyPage,
	"GET /ui/element":      elementPage,
	"GET /ui/lists":        listsPage,
	"GET /ui/zset":         sortedSetPage,
	"GET /ui/list":         listPage,
	"GET /ui/dead":         deadPage,
	"GET /ui/scheduled":    scheduledPage,
	"GET /ui/do/{action}":  actionPage,
	"POST /ui/do/{action}": actionPage,
}

// topBar has the two rows of links at the top of a page.
type topBar struct{ Groups, Pages []link }

// Menu returns the links to the pages that the user may see. A group leads to its first page. An inner page has no
// second row, because its path stands there.
func (v *view) Menu() (bar topBar) {
	present := v.r.URL.Path
	if len(v.Above) > 0 {
		present = v.Above[0].Href
	}
	presentGroup := ""
	if i := slices.IndexFunc(menu, func(p menuPage) bool { return href(p.path) == present }); i >= 0 {
		presentGroup = menu[i].group
	}
	for _, p := range menu {
		if p.command != "" && !v.may(strings.Fields(p.command)...) {
			continue
		}
		if !slices.ContainsFunc(bar.Groups, func(l link) bool { return l.Text == p.group }) {
			bar.Groups = append(bar.Groups, link{Text: p.group, Href: href(p.path), Current: p.group == presentGroup})
		}
		if p.group == presentGroup {
			bar.Pages = append(bar.Pages, link{Text: p.title, Href: href(p.path), Current: href(p.path) == present})
		}
	}
	if len(v.Above) > 0 || len(bar.Pages) == 1 {
		bar.Pages = nil
	}
	return bar
}
