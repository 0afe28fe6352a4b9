package policies

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// policyShards are the rules of two shards.
type policyShards struct {
	rules [2]string
	fails bool // the next write reaches the first shard only
}

func (s *policyShards) ask(_ context.Context, kind call.Kind, cmd op.Command) (replies []resp.Value, err error) {
	for i := range s.rules {
		if kind == call.Write {
			if s.rules[i] = string(cmd[2]); s.fails {
				s.fails = false
				return nil, errors.New("no leader")
			}
		}
		replies = append(replies, resp.Map(resp.BulkString(Name), resp.BulkString(s.rules[i])))
	}
	return replies, nil
}

func TestStartPolicies(t *testing.T) {
	const a, b, c = "a TRIM-MAXLEN 1", "b TRIM-MAXLEN 2; * TRIM-MAXLEN 9", "c TRIM-MAXLEN 3"
	dir, shards := t.TempDir(), &policyShards{}
	shared := func(context.Context) bool { return true }
	for _, step := range []struct {
		why, node, given, want string // without a node, given comes from CONFIG SET
		fails, agrees          bool
	}{
		{why: "the first node of a cluster without rules", node: "1", given: a, want: a},
		{why: "a node with the same file", node: "2", given: a, want: a},
		{why: "a new node with another file", node: "3", given: c, want: a},
		{why: "a changed file, while a shard is away", node: "1", given: b, want: b, fails: true},
		{why: "a node whose file has not changed", node: "2", given: a, want: b},
		{why: "the same change on a later node", node: "2", given: b, want: b},
		{why: "the same rules in other words", node: "2", given: "\"b\"  TRIM-MAXLEN 2\n* TRIM-MAXLEN 9\n", want: b, agrees: true},
		{why: "CONFIG SET", given: c, want: c},
		{why: "a restart after CONFIG SET", node: "1", given: b, want: c},
		{why: "a changed file after CONFIG SET", node: "1", given: a, want: c},
		{why: "a file that has caught up", node: "1", given: c, want: c},
		{why: "an empty setting", node: "1", given: "", want: ""},
		{why: "a restart after the rules were removed", node: "2", given: b, want: ""},
	} {
		var log strings.Builder
		if shards.fails = step.fails; step.node == "" {
			shards.rules = [2]string{step.given, step.given}
		} else if err := (StartSetting{slog.New(slog.NewTextHandler(&log, nil)), step.given, filepath.Join(dir, step.node), shards.ask, shared, new(atomic.Bool)}).Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if shards.rules != [2]string{step.want, step.want} || strings.Contains(log.String(), "is ignored") != (step.given != step.want && !step.agrees) {
			t.Fatalf("%s: %q\n%s", step.why, shards.rules, &log)
		}
	}
}

// A setting that most nodes lack changes nothing, not even the record of the last start. So it counts once they have it too.
func TestPoliciesWaitForMajority(t *testing.T) {
	const a, b = "a TRIM-MAXLEN 1", "b TRIM-MAXLEN 2"
	path, shards := filepath.Join(t.TempDir(), policiesFile), &policyShards{}
	for _, step := range []struct {
		given, want string
		shared      bool
	}{{a, "", false}, {a, a, true}, {b, a, false}, {a, a, false}, {b, a, false}, {b, b, true}} {
		ctx, stop := context.WithCancel(t.Context())
		shared := func(context.Context) bool {
			if !step.shared {
				stop()
			}
			return step.shared
		}
		p := StartSetting{slog.New(slog.DiscardHandler), step.given, path, shards.ask, shared, new(atomic.Bool)}
		err := p.Run(ctx)
		stop()
		if err != nil || shards.rules != [2]string{step.want, step.want} || p.waits.Load() != (step.given != step.want) {
			t.Fatalf("%+v: %q, waits %t, %v", step, shards.rules, p.waits.Load(), err)
		}
	}
}
