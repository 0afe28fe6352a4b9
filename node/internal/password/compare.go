package password

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"millrace/admin"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// Files compares the setting requirepass of this node with those of the others. Any goroutine may use it.
type Files struct {
	Members  *members.Roster
	Gatherer *gather.Gatherer
	History  *History

	mu   sync.Mutex
	mark string // of the setting, once it was needed; guarded by mu
}

// own returns this node's account of its setting.
func (f *Files) own() (file File, err error) {
	cluster := f.Members.Table().ClusterID()
	if cluster == "" {
		return file, members.ErrNoCluster
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mark == "" && f.History.given != nil {
		f.mark, err = Mark(cluster, f.History.given[0])
	}
	return File{Mark: f.mark, Origin: f.History.origin()}, err
}

// Part answers the request for this node's password.File.
func (f *Files) Part(context.Context, []string) resp.Value { return subcommand.Reply(f.own()) }

// of returns the account of a node. ok is false if it does not answer.
func (f *Files) of(ctx context.Context, node string) (file File, ok bool) {
	if node == f.Members.ID {
		file, err := f.own()
		return file, err == nil
	}
	err := json.Unmarshal(f.Gatherer.AskPart(ctx, node, []string{"passwordfile"}).Str, &file)
	return file, err == nil
}

// askAll asks all nodes of m about the password of this node's setting.
func (f *Files) askAll(ctx context.Context, m *placement.Map) []Member {
	ctx, cancel := context.WithTimeout(ctx, gather.Timeout)
	defer cancel()
	nodes := placement.NewTable(m).Nodes()
	all := make([]Member, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() { all[i] = f.member(ctx, node.ID) })
	}
	asking.Wait()
	return all
}

func (f *Files) member(ctx context.Context, node string) Member {
	if node == f.Members.ID {
		return Member{HasFile: true, Origin: f.History.origin(), Knows: f.History.knows(f.History.given)}
	}
	if !f.Members.Alive(node) {
		return Member{Down: true}
	}
	knows := string(f.Gatherer.AskPart(ctx, node, append([]string{"password"}, f.History.given...)).Str)
	if knows != "true" && knows != "false" {
		return Member{}
	}
	theirs, answered := f.of(ctx, node)
	own, err := f.own()
	return Member{Knows: knows == "true", HasFile: answered && err == nil && theirs.Mark == own.Mark, Origin: theirs.Origin}
}

// survey returns the accounts of the nodes that answer.
func (f *Files) survey(ctx context.Context) map[string]File {
	ctx, cancel := context.WithTimeout(ctx, leadercall.ProbeTimeout)
	defer cancel()
	t, files := f.Members.Table(), make(map[string]File)
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, node := range t.Nodes() {
		asking.Go(func() {
			if file, ok := f.of(ctx, node.ID); ok {
				mu.Lock()
				defer mu.Unlock()
				files[node.ID] = file
			}
		})
	}
	asking.Wait()
	return files
}

// Differs is router.Config.PassDiffers.
func (f *Files) Differs(ctx context.Context) bool {
	return slices.Contains(Differing(f.survey(ctx), false), f.Members.ID)
}

// Problems returns a problem for each node whose setting differs. A node that does not answer has problems of other kinds.
func (f *Files) Problems(ctx context.Context) (problems admin.Problems) {
	files := f.survey(ctx)
	stored := DefaultRules(f.Members.Table().Map()) != ""
	for _, id := range Differing(files, stored) {
		switch {
		case stored:
			problems.Add(admin.PasswordDiffers, admin.OfNode(id), "node %.8s was started with another password than the cluster has", id)
		case files[id].Mark == "":
			problems.Add(admin.PasswordDiffers, admin.OfNode(id), "node %.8s was started without a password, unlike other nodes", id)
		default:
			problems.Add(admin.PasswordDiffers, admin.OfNode(id), "node %.8s has another password file than other nodes", id)
		}
	}
	return problems
}
