package mirrors

import (
	"context"
	"fmt"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/internal/subcommand"
	"millrace/node/mirror"
	"millrace/resp"
	"millrace/stream/protocol"
)

// MILLRACE MIRROR CREATE name from prefix [PAUSED] [EXACT]
func (mr *Service) create(ctx context.Context, argv []string) resp.Value {
	has, refusal := subcommand.Switches(argv[3:], protocol.MirrorPaused, "exact")
	if refusal != nil {
		return *refusal
	}
	from, err := checkSource(argv[1])
	if err != nil && mr.isStored(ctx, argv[0], argv[1]) {
		from, err = argv[1], nil
	}
	var cluster string
	if err == nil {
		cluster, err = mr.sourceID(ctx, strings.Split(from, ","))
	}
	state := protocol.MirrorFollowing
	switch {
	case err != nil:
		return subcommand.Reply(nil, fmt.Errorf("the source: %w", sourceHint(err)))
	case cluster == mr.Members.Dir.ClusterID():
		return resp.Err("ERR the source is this cluster")
	case has[protocol.MirrorPaused]:
		state = protocol.MirrorPaused
	}
	change := []string{argv[0], state, argv[2], from, cluster}
	if !has["exact"] && mr.Members.Level() >= level.MirrorTagsAndLag {
		change = append(change, "TAGGED")
	}
	return mr.changeMirror(ctx, change...)
}

// MILLRACE MIRROR PAUSE name
func (mr *Service) pause(ctx context.Context, argv []string) resp.Value {
	return mr.changeMirror(ctx, argv[0], protocol.MirrorPaused)
}

// MILLRACE MIRROR RESUME name
func (mr *Service) resume(ctx context.Context, argv []string) resp.Value {
	return mr.changeMirror(ctx, argv[0], protocol.MirrorFollowing)
}

// promote runs MILLRACE MIRROR PROMOTE name. Each shard stores the new state, and from that record on it takes the
// writes of clients instead of those of the mirror.
func (mr *Service) promote(ctx context.Context, argv []string) resp.Value {
	return mr.changeMirror(ctx, argv[0], protocol.MirrorPromoted)
}

// drain runs MILLRACE MIRROR DRAIN name. The failback ends with this cluster as a mirror again, so no delivery stops unless the source answers.
func (mr *Service) drain(ctx context.Context, argv []string) resp.Value {
	if mr.Members.Level() < level.FailbacksDrain {
		return resp.Err(string(mirror.ErrUnserved))
	}
	if err := mr.checkStoredSource(ctx, argv[0]); err != nil {
		return subcommand.Reply(nil, fmt.Errorf("the source: %w", err))
	}
	return mr.changeMirror(ctx, argv[0], protocol.MirrorDraining)
}

// MILLRACE MIRROR COPIED name
func (mr *Service) copied(ctx context.Context, argv []string) resp.Value {
	if mr.Members.Level() < level.FailbacksConfirmCopies {
		return resp.Err(string(mirror.ErrUnserved))
	}
	_, err := mr.Shards.AskShards(ctx, call.Write, op.MirrorCopied(argv[0]))
	return subcommand.Reply("copied", err)
}

// MILLRACE MIRROR DROP name
func (mr *Service) drop(ctx context.Context, argv []string) resp.Value {
	return mr.changeMirror(ctx, argv[0], protocol.MirrorDropped)
}

// changeMirror sends _MIRROR to all shards. One without a leader does not keep the others from a promotion.
func (mr *Service) changeMirror(ctx context.Context, argv ...string) resp.Value {
	if _, err := mr.Shards.AskShards(ctx, call.Write, op.Mirror(argv[0], argv[1], argv[2:]...)); err != nil {
		return subcommand.Reply(nil, err)
	}
	mr.Log.Info("a mirror has changed", "mirror", argv[0], "state", argv[1])
	return subcommand.Reply(argv[1], nil)
}
