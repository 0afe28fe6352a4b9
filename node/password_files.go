package node

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"millrace/admin"
	"millrace/node/internal/password"
	"millrace/node/placement"
	"millrace/resp"
)

// passwordFiles compares the setting requirepass of this node with those of the others. Any goroutine may use it.
type passwordFiles struct {
	gatherer *gatherer
	history  *passwordHistory

	mu   sync.Mutex
	mark string // of the setting, once it was needed; guarded by mu
}

// own returns this node's account of its setting.
func (f *passwordFiles) own() (file password.File, err error) {
	cluster := f.gatherer.members.maps.Table().ClusterID()
	if cluster == "" {
		return file, errNoCluster
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mark == "" && f.history.given != nil {
		f.mark, err = password.Mark(cluster, f.history.given[0])
	}
	return password.File{Mark: f.mark, Origin: f.history.origin()}, err
}

// part answers the request for this node's password.File.
func (f *passwordFiles) part(context.Context, []string) resp.Value { return operated(f.own()) }

// of returns the account of a node. ok is false if it does not answer.
func (f *passwordFiles) of(ctx context.Context, node string) (file password.File, ok bool) {
	if node == f.gatherer.members.id {
		file, err := f.own()
		return file, err == nil
	}
	err := json.Unmarshal(f.gatherer.askPart(ctx, node, []string{"passwordfile"}).Str, &file)
	return file, err == nil
}

// members asks all nodes of m about the password of this node's setting.
func (f *passwordFiles) members(ctx context.Context, m *placement.Map) []password.Member {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	nodes := placement.NewTable(m).Nodes()
	members := make([]password.Member, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() { members[i] = f.member(ctx, node.ID) })
	}
	asking.Wait()
	return members
}

func (f *passwordFiles) member(ctx context.Context, node string) password.Member {
	if node == f.gatherer.members.id {
		return password.Member{HasFile: true, Origin: f.history.origin(), Knows: f.history.knows(f.history.given)}
	}
	if !f.gatherer.members.alive(node) {
		return password.Member{Down: true}
	}
	knows := string(f.gatherer.askPart(ctx, node, append([]string{"password"}, f.history.given...)).Str)
	if knows != "true" && knows != "false" {
		return password.Member{}
	}
	theirs, answered := f.of(ctx, node)
	own, err := f.own()
	return password.Member{Knows: knows == "true", HasFile: answered && err == nil && theirs.Mark == own.Mark, Origin: theirs.Origin}
}

// survey returns the accounts of the nodes that answer.
func (f *passwordFiles) survey(ctx context.Context) map[string]password.File {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	t, files := f.gatherer.members.maps.Table(), make(map[string]password.File)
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

// differs is router.Config.PassDiffers.
func (f *passwordFiles) differs(ctx context.Context) bool {
	return slices.Contains(password.Differing(f.survey(ctx), false), f.gatherer.members.id)
}

// problems returns a problem for each node whose setting differs. A node that does not answer has problems of other kinds.
func (f *passwordFiles) problems(ctx context.Context) (problems admin.Problems) {
	files := f.survey(ctx)
	stored := defaultRules(f.gatherer.members.maps.Table().Map()) != ""
	for _, id := range password.Differing(files, stored) {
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
