package pubsub

import (
	"context"
	"errors"
	"fmt"
	"time"

	"millrace/internal/format/feed"
	"millrace/internal/protocol/call"
)

const (
	// followWait is how long a shard without messages keeps a call, and answerWait how much longer its answer may take.
	followWait = 2 * time.Second
	answerWait = 3 * time.Second
	// retryPause is the pause after a call that has failed, unless a new leader is known sooner.
	retryPause = 20 * time.Millisecond
)

var (
	errLost = errors.New("the shard no longer has the next messages")
	errGone = errors.New("the shard was split, and its replicas are gone")
)

// A source fetches the messages of one shard, with one call at a time. It needs no lane of package dispatch: a call
// that has failed can always be repeated, and a split shard must be asked to its end although the map lacks it.
type source struct {
	cfg   *Config
	shard uint32
	nodes []string // the last informants that the map has had
}

// next returns the page after an index, and its messages. It asks the believed leader, and in turn the other nodes, until
// one answers. After an error, messages may be missing.
func (s *source) next(ctx context.Context, after uint64) (feed.Page, []feed.Message, error) {
	start, unhosted := time.Now(), 0
	for try := 0; ; try++ {
		changed := s.cfg.Leaders.Watch(s.shard)
		informants := s.cfg.Informants(s.shard)
		if len(informants) > 0 {
			s.nodes = informants
		}
		res := s.ask(ctx, s.choose(try), after)
		if res.Err == nil {
			return decode(res.Reply)
		}
		if hint, ok := errors.AsType[*call.NotLeader](res.Err); ok && hint.Leader != "" {
			s.cfg.Leaders.Learn(s.shard, hint.Leader, hint.Term)
		}
		if unhosted++; len(informants) > 0 || len(s.nodes) == 0 || !errors.Is(res.Err, call.ErrNoShard) {
			unhosted = 0
		}
		switch {
		case unhosted > 2*len(s.nodes):
			return feed.Page{}, nil, errGone
		case after == feed.Now && s.cfg.Idle(s.shard) < s.cfg.Patience:
			// The first page needs a read barrier, which waits behind a long record.
		case time.Since(start) > s.cfg.Patience:
			return feed.Page{}, nil, fmt.Errorf("no answer for %v: %w", s.cfg.Patience, res.Err)
		}
		select {
		case <-ctx.Done():
			return feed.Page{}, nil, ctx.Err()
		case <-changed:
		case <-time.After(retryPause):
		}
	}
}

// choose returns the node for a try, counted from 0, or "" if none is known.
func (s *source) choose(try int) string {
	if leader, _ := s.cfg.Leaders.Get(s.shard); len(s.nodes) == 0 || leader != "" && try%2 == 0 {
		return leader
	}
	return s.nodes[try/2%len(s.nodes)]
}

// ask makes one call. It gives up when another node is known to lead, because a node that is cut off may never answer.
func (s *source) ask(ctx context.Context, node string, after uint64) call.Result {
	if node == "" {
		return call.Result{Err: &call.NotLeader{}}
	}
	done := make(chan call.Result, 1)
	c := &call.Call{
		Shard: s.shard, Kind: call.Follow, Cmds: feed.Request(after), Proto: 3,
		TimeoutMS: uint32(answerWait.Milliseconds()), BlockMS: uint64(followWait.Milliseconds()),
		Done: func(res call.Result) { done <- res },
	}
	changed := s.cfg.Leaders.Watch(s.shard)
	s.cfg.Backend.Submit(node, c)
	overdue := time.NewTimer(followWait + answerWait)
	defer overdue.Stop()
	for {
		select {
		case res := <-done:
			return res
		case <-changed:
			changed = s.cfg.Leaders.Watch(s.shard)
			if leader, _ := s.cfg.Leaders.Get(s.shard); leader != "" && leader != node {
				overdue.Reset(retryPause) // a leader that has handed over says how far it has come
			}
			continue
		case <-overdue.C:
		case <-ctx.Done():
		}
		s.cfg.Backend.Cancel(node, c) // Done is still called; its channel has room
		return call.Result{Err: call.ErrTimeout}
	}
}

func decode(reply []byte) (feed.Page, []feed.Message, error) {
	page, err := feed.ParsePage(reply)
	if err != nil {
		return page, nil, err
	}
	if page.Lost {
		return page, nil, errLost
	}
	messages, err := feed.Decode(page.Messages)
	return page, messages, err
}
