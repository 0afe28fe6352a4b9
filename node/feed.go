package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/call"
	"millrace/internal/level"
	"millrace/kv"
	"millrace/mirror"
	"millrace/resp"
	"millrace/stream"
)

// MILLRACE FEED lets a mirror read this cluster; stream/mirror_feed.go has the replies. The functions after it serve this cluster's own mirrors.

// sourceTimeout bounds the connection to a source, and again the log-in.
const sourceTimeout = 3 * time.Second

func feedID(n *Node, _ context.Context, _ []string) resp.Value {
	if n.dir.ClusterID() == "" {
		return operated(nil, errNoCluster)
	}
	return operated(n.dir.ClusterID(), nil)
}

// feed returns HEADS, ENTRIES or COUNTS. An empty cluster at the address of a source must not make a mirror delete its streams.
func feed(kind string) func(*Node, context.Context, []string) resp.Value {
	return func(n *Node, ctx context.Context, argv []string) resp.Value {
		if argv[0] != n.dir.ClusterID() {
			return resp.Err("ERR another cluster answers at this address")
		}
		if kind == "COUNTS" && n.activeLevel() < level.Three { // the leader may not know it
			return resp.Err(string(mirror.ErrUnserved))
		}
		v, err := n.readFeed(ctx, kind, argv[1:])
		if err != nil && !v.IsErr() {
			return operated(nil, err)
		}
		return v
	}
}

func (n *Node) readFeed(ctx context.Context, kind string, argv []string) (resp.Value, error) {
	slot := kv.Slot([]byte(argv[0]))
	if kind == "HEADS" {
		cursor, _ := strconv.ParseUint(argv[0], 10, 64) // the shard refuses other words
		slot = stream.CursorSlot(cursor)
	}
	return n.callSlot(ctx, slot, call.Read, argv[0], append([]string{"_" + kind}, argv...))
}

// callSlot runs commands for a key as one call on the leader of its slot.
func (n *Node) callSlot(ctx context.Context, slot uint16, kind call.Kind, key string, commands ...[]string) (resp.Value, error) {
	s := n.maps.Table().Shard(slot)
	switch {
	case s == nil:
		return resp.Value{}, errNoCluster
	case len(key) > stream.MaxKeyLen:
		return resp.Value{}, errors.New("the name is too long")
	}
	var cmds [][][]byte
	for _, argv := range commands {
		cmds = append(cmds, words(argv))
	}
	return n.caller.doAll(ctx, s.ID, kind, cmds)
}

func (n *Node) newPuller() *mirror.Puller {
	return &mirror.Puller{Target: mirror.Target{
		Parts: n.mirrorParts, Dial: n.dialSource, Feed: n.ownFeed, Level: n.activeLevel, CopyLag: n.mirrorCopyLag,
		Note: func(ctx context.Context, shard uint32, argv ...string) error {
			_, err := n.caller.do(ctx, shard, call.Write, words(argv)...)
			return err
		},
		Write: func(ctx context.Context, key string, commands [][]string) ([]resp.Value, error) {
			v, err := n.callSlot(ctx, kv.Slot([]byte(key)), call.Write, key, commands...)
			if len(commands) == 1 && (err == nil || v.IsErr()) {
				return []resp.Value{v}, nil
			}
			return v.Elems, err
		},
	}}
}

func (n *Node) activeLevel() uint8 { return n.maps.Table().Map().Level }

// ownFeed reads this cluster for its mirrors. CUTS and COUNTS go to this node's replica, because another node may not know them.
func (n *Node) ownFeed(ctx context.Context, result any, argv ...string) (err error) {
	var v resp.Value
	if s := n.maps.Table().Shard(kv.Slot([]byte(argv[1]))); s != nil && (argv[0] == "CUTS" || argv[0] == "COUNTS") {
		v, err = n.readReplica(ctx, s.ID, append([]string{"_" + argv[0]}, argv[1:]...)...)
	} else {
		v, err = n.readFeed(ctx, argv[0], argv[1:])
	}
	return cmp.Or(err, json.Unmarshal(v.Str, result))
}

func (n *Node) mirrorParts(ctx context.Context) (parts []mirror.Part) {
	for _, id := range n.ledShards() {
		var all []stream.Mirror
		v, err := n.readReplica(ctx, id, "_MIRRORS")
		if s := n.maps.Table().ShardByID(id); s != nil && err == nil && json.Unmarshal(v.Str, &all) == nil {
			for _, m := range all {
				parts = append(parts, mirror.Part{Mirror: m, Shard: id, First: s.First, Last: s.Last})
			}
		}
	}
	return parts
}

func parseSource(address string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		address = "redis://" + address
	}
	if u, err := url.Parse(address); err == nil && (u.Scheme == "redis" || u.Scheme == "rediss") && u.Port() != "" {
		if _, secret := u.User.Password(); !secret {
			return u, nil
		}
	}
	return nil, errors.New("a source is HOST:PORT or redis[s]://[USER@]HOST:PORT, with its password in --mirror-password-file of the nodes")
}

func (n *Node) dialSource(ctx context.Context, address string) (*admin.Conn, error) {
	u, err := parseSource(address)
	if err != nil {
		return nil, err
	}
	nc, err := (&net.Dialer{Timeout: sourceTimeout}).DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, err
	}
	if u.Scheme == "rediss" {
		nc = tls.Client(nc, n.certs.of["client"].AsClient(u.Hostname()))
	}
	c := admin.NewConn(ctx, nc, mirror.MaxReplyBytes)
	if n.cfg.MirrorPasswordFile == "" {
		return c, nil
	}
	defer time.AfterFunc(sourceTimeout, c.Close).Stop()
	password, err := os.ReadFile(n.cfg.MirrorPasswordFile)
	if err == nil {
		_, err = c.Do("AUTH", cmp.Or(u.User.Username(), "default"), strings.TrimRight(string(password), "\r\n"))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
