package policies

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/durable"
	"millrace/internal/base/tick"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/shardclient"
	"millrace/resp"
	"millrace/state"
)

const (
	// Name is the name of the setting, and of the cluster's parameter.
	Name = "stream-policies"
	// policiesFile is the file in the data directory that has the setting as it was at the last start.
	policiesFile = "stream-policies"
	// policiesPause is the time between two attempts to give the setting to the cluster.
	policiesPause = 100 * time.Millisecond
	// majorityPause is that time while no majority of the nodes has the setting.
	majorityPause = 500 * time.Millisecond
)

var errNoMajority = errors.New("most nodes have another setting")

// Resolve returns text in the form in which shards keep it.
func Resolve(text string) (string, error) {
	argv := op.Setting(Name, []byte(text))
	cmd, _ := state.Lookup(argv)
	if refusal := cmd.Check(argv); refusal != nil {
		_, why, _ := bytes.Cut(refusal.Str, []byte("') - ")) // the words before it speak of CONFIG SET
		return "", errors.New(string(why))
	}
	return string(cmd.Resolved(argv)[2]), nil
}

// StartSetting gives the setting stream-policies of this node to the cluster.
//
// The rules belong to the cluster, and they delete entries. So a node only replaces rules that equal
// its own setting at its last start, or no rules at its first, and only once a majority of the nodes has the new setting.
// For example, the files of three nodes change from A to B. The first node to restart finds A, and waits. When the second
// has restarted, they set B. The third finds B. A node that still has A in its file has no change to make, and a C from
// CONFIG SET stays. Both cases get a warning.
type StartSetting struct {
	log   *slog.Logger
	given string // the setting
	path  string // of policiesFile
	// askShards runs a command in all shards. The first reply is from the shard that answers CONFIG GET.
	askShards func(ctx context.Context, kind call.Kind, cmd op.Command) ([]resp.Value, error)
	shared    func(ctx context.Context) bool // whether a majority of the nodes has the same setting
	waits     *atomic.Bool                   // set while the setting waits for that
}

// NewStartSetting returns the task for the setting given. dir is the data directory.
func NewStartSetting(given, dir string, log *slog.Logger, shards *shardclient.Client, peers *Peers) StartSetting {
	return StartSetting{log, given, filepath.Join(dir, policiesFile), shards.AskShards, peers.shared, &peers.waits}
}

// Run tries until it has succeeded, or ctx ends. It fails only if the data directory does.
func (p StartSetting) Run(ctx context.Context) error {
	given, err := Resolve(p.given)
	if err != nil {
		return err
	}
	last, err := os.ReadFile(p.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return datadir.Classify(err)
	}
	inForce, err := p.replace(ctx, string(last), given)
	for ; err != nil; inForce, err = p.replace(ctx, string(last), given) {
		p.log.Debug("the setting stream-policies waits for the shards", "error", err)
		pause := policiesPause
		if errors.Is(err, errNoMajority) {
			p.waits.Store(true)
			pause = majorityPause
		}
		if !tick.Sleep(ctx, pause) {
			return nil
		}
	}
	p.waits.Store(false)
	if !samePolicies(inForce, given) {
		p.log.Warn("the setting stream-policies is ignored, because the cluster has other rules: millrace config set stream-policies changes them", "given", given, "cluster_has", inForce)
	}
	if given == string(last) {
		return nil
	}
	if err := durable.WriteFile(p.path, []byte(given)); err != nil {
		return datadir.Classify(err)
	}
	return nil
}

// replace sets the rules to given if they equal last, and returns the rules in force. It returns errNoMajority if that must wait.
//
// Shards change one by one, and two nodes may do this at once. So the first shard decides, and
// replace copies its rules until all shards agree. This also completes a change that a crash cut short.
func (p StartSetting) replace(ctx context.Context, last, given string) (inForce string, err error) {
	changed := !samePolicies(last, given)
	for {
		replies, err := p.askShards(ctx, call.Read, op.Settings())
		if err != nil {
			return "", err
		}
		want := policiesIn(replies[0])
		if changed && samePolicies(want, last) {
			if !p.shared(ctx) {
				return "", errNoMajority
			}
			want = given
		}
		if !changed || !slices.ContainsFunc(replies, func(v resp.Value) bool { return policiesIn(v) != want }) {
			return want, nil
		}
		if _, err := p.askShards(ctx, call.Write, op.Setting(Name, []byte(want))); err != nil {
			return "", err
		}
		p.log.Info("the setting stream-policies has changed the rules of the cluster", "rules", want)
		last = given // one attempt, because another node may have set the old rules on purpose
	}
}

func policiesIn(settings resp.Value) string { return string(admin.Field(settings, Name).Str) }

// samePolicies reports whether two texts in the shards' form differ only in blanks and empty rules.
func samePolicies(a, b string) bool { return slices.Equal(rulesIn(a), rulesIn(b)) }

func rulesIn(text string) (rules []string) {
	for rule := range strings.SplitSeq(text, ";") {
		if words := strings.Fields(rule); len(words) > 0 {
			rules = append(rules, strings.Join(words, " "))
		}
	}
	return rules
}
