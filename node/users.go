package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/placement"
	"millrace/router"
	"millrace/router/fanout"
)

// MaxUsersFileBytes limits an ACL file. The cluster map has room for about as many bytes of rules.
const MaxUsersFileBytes = 512 << 10

// ParseUsers returns the users of a Redis ACL file, as [acl.ParseFile] does with the commands of a node.
func ParseUsers(text string) ([]*acl.User, error) {
	users, err := acl.ParseFile(router.Commands(), text)
	if len(users) > placement.MaxUsers {
		return nil, fmt.Errorf("it has %d users; a cluster has at most %d", len(users), placement.MaxUsers)
	}
	return users, err
}

// clusterUsers implements router.Users with the cluster map.
type clusterUsers struct {
	maps   *placement.Holder
	caller *leadercall.Caller
}

// Version implements router.Users.
func (u clusterUsers) Version() uint64 { return u.maps.Table().Map().UsersVersion }

// Rules implements router.Users.
func (u clusterUsers) Rules() map[string]acl.Rules {
	rules := map[string]acl.Rules{}
	for _, user := range u.maps.Table().Map().Users {
		rules[user.Name] = acl.Rules{Text: user.Rules, Made: user.Made}
	}
	return rules
}

// Change implements router.Users. It returns once this node has the new map.
func (u clusterUsers) Change(ctx context.Context, version uint64, rules map[string]string) error {
	argv := [][]byte{[]byte("USERS.SET"), strconv.AppendUint(nil, version, 10)}
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		argv = append(argv, []byte(name), []byte(rules[name]))
	}
	reply, err := u.caller.Do(ctx, placement.MetaShard, call.Write, argv...)
	if err != nil {
		if reply.IsErr() && strings.HasPrefix(string(reply.Str), "STALE") {
			_ = leadercall.Await(ctx, func() bool { return u.Version() != version }) // else the next try is as stale
			return router.ErrStaleUsers
		}
		if reply.IsErr() && strings.HasPrefix(string(reply.Str), "CLUSTERDOWN") {
			return fanout.Refusal(reply.Str)
		}
		return err
	}
	if !leadercall.Await(ctx, func() bool { return u.maps.Table().Version() >= uint64(reply.Int) }) {
		return call.ErrInDoubt // it is done, but this node does not know it yet
	}
	return nil
}
