package node

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"millrace/acl"
	"millrace/call"
	"millrace/internal/base/tick"
	"millrace/internal/tool/datadir"
	"millrace/placement"
	"millrace/router"
)

const (
	// resetFile is made by the operator in the data directory. It lets the next start make the default user anew.
	resetFile = "reset-default-user"
	// passwordPause is the time between two attempts to give the setting to the cluster.
	passwordPause = 250 * time.Millisecond
	// passwordWait is how long a node waits for the others to say whether they know its password.
	passwordWait = 5 * time.Second
	// historyPause is the time between two attempts to save the history.
	historyPause = 5 * time.Second
)

// startPassword gives the setting requirepass of this node to the cluster, so that the owner of a machine can replace a forgotten password.
//
// A stale setting must not undo a CONFIG SET. So the setting counts only if no node has known that password before, and not
// at the first start that keeps a history. For example, the files of three nodes change from A to B. The first node to restart
// sets B. A client then sets C. The other nodes restart with A or B, and C stays.
//
// A new password changes no rights, because files are also replaced by routine. Only resetFile does.
type startPassword struct {
	log, audit *slog.Logger // audit is nil without an audit log, and once it has its line
	dir        string
	given      []string // the sums of the setting and of its second form; empty: there is no setting
	history    *passwordHistory

	ownMap    func() *placement.Map
	leaderMap func(ctx context.Context) (*placement.Map, error) // with all acknowledged changes
	askOthers func(ctx context.Context, sums []string) (known, all bool)
	change    func(ctx context.Context, version uint64, rules map[string]string) error // as router.Users
}

func newStartPassword(cfg *Config, log *slog.Logger, history *passwordHistory, g *gatherer) startPassword {
	p := startPassword{
		log: log, dir: cfg.DataDir, history: history, askOthers: g.othersKnowPassword, change: clusterUsers{g.members.maps, g.caller}.Change,
		ownMap: func() *placement.Map { return g.members.maps.Table().Map() },
		leaderMap: func(ctx context.Context) (*placement.Map, error) {
			v, err := g.caller.do(ctx, placement.MetaShard, call.Read, []byte("MAP"))
			if err != nil {
				return nil, err
			}
			return placement.DecodeMap(v.Str)
		},
	}
	if cfg.Audit != nil {
		p.audit = cfg.Audit.With("node", g.members.id[:8])
	}
	if cfg.RequirePass != "" {
		p.given = slices.Compact([]string{acl.Hash(cfg.RequirePass), acl.Hash(cmp.Or(cfg.SecondPass, cfg.RequirePass))})
	}
	return p
}

// run applies the setting, and then keeps the history on disk until ctx ends.
func (p *startPassword) run(ctx context.Context) error {
	if !p.apply(ctx) {
		return nil
	}
	for warned := false; ; {
		rules := defaultRules(p.ownMap())
		isGiven := func(sum string) bool { return slices.Contains(p.given, sum) }
		if outdated := p.given != nil && rules != "" && !slices.ContainsFunc(passwordsIn(rules), isGiven); outdated && !warned {
			p.log.Warn("the password given with --requirepass is not valid any more: the cluster keeps another for the default user, set with CONFIG SET requirepass or ACL SETUSER")
			warned = true
		}
		p.history.add(p.given) // again, so that it is never the oldest
		var retry <-chan time.Time
		if err := p.history.save(); err != nil { // a full disk must not stop the node
			p.log.Debug("the history of passwords was not saved", "error", err)
			retry = time.After(historyPause)
		}
		if ctx.Err() != nil {
			return nil
		}
		select {
		case <-ctx.Done(): // once more, for the last change
		case <-p.history.changed:
		case <-retry:
		}
	}
}

// apply changes the default user if that is due. It tries until it has succeeded, and returns false if ctx ends before.
func (p *startPassword) apply(ctx context.Context) bool {
	if !p.awaitQuorumForReset(ctx) {
		return false
	}
	reset := p.takeResetFile()
	if isNew := p.given != nil && p.history.loaded && !p.history.hasAny(p.given); !isNew && !reset {
		return true
	}
	for {
		err := p.try(ctx, reset)
		if err == nil {
			return true
		}
		p.log.Debug("the setting requirepass waits for the cluster", "error", err)
		if !tick.Sleep(ctx, passwordPause) {
			return false
		}
	}
}

// awaitQuorumForReset waits until a requested reset can be made, so that the request outlives a restart before that.
// It returns false if ctx ends first.
func (p *startPassword) awaitQuorumForReset(ctx context.Context) bool {
	if _, err := os.Lstat(filepath.Join(p.dir, resetFile)); err != nil {
		return true
	}
	for {
		if _, err := p.leaderMap(ctx); err == nil {
			return true
		}
		if !tick.Sleep(ctx, passwordPause) {
			return false
		}
	}
}

// takeResetFile reports whether the operator has asked for a reset. It removes the file first, so that no later start repeats the reset.
func (p *startPassword) takeResetFile() bool {
	err := datadir.RemoveFile(filepath.Join(p.dir, resetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	if err == nil && p.given == nil {
		err = errors.New("the node has no requirepass")
	}
	if err != nil {
		p.log.Warn("the file reset-default-user is ignored", "error", err)
	}
	return err == nil
}

func (p *startPassword) try(ctx context.Context, reset bool) error {
	m, err := p.leaderMap(ctx)
	if err != nil {
		return err
	}
	old := defaultRules(m)
	if old == "" && !reset { // the setting counts as it is, on each node
		return nil
	}
	p.history.add(passwordsIn(old))
	if !reset && p.known(ctx) {
		return ctx.Err()
	}
	words, command := []string{"resetpass", "#" + p.given[0]}, "CONFIG SET requirepass (redacted)"
	if reset {
		words, command = []string{"reset", "on", words[1], "~*", "&*", "+@all"}, "ACL SETUSER default reset on (redacted) ~* &* +@all"
	}
	users, _ := acl.Parse(router.Commands(), map[string]acl.Rules{acl.Default: {Text: old}}, nil) // damaged rules give a user without rights
	user, err := users.Get(acl.Default).Apply(router.Commands(), words)
	if err != nil || user.Rules() == old {
		return err
	}
	if err := p.writeAudit(ctx, command); err != nil {
		return err
	}
	if err := p.change(ctx, m.UsersVersion, map[string]string{acl.Default: user.Rules()}); err != nil {
		return err
	}
	p.log.Warn("the setting requirepass has replaced the password of the default user", "rights_reset", reset, "user_is_on", user.Enabled)
	return nil
}

// known reports whether any node has known the password of the setting, or ctx has ended. It goes on without a node that is silent for passwordWait.
func (p *startPassword) known(ctx context.Context) bool {
	for began := time.Now(); ; {
		known, all := p.askOthers(ctx, p.given)
		if known = known || p.history.hasAny(p.given); known || all || time.Since(began) > passwordWait {
			return known
		}
		if !tick.Sleep(ctx, passwordPause) {
			return true
		}
	}
}

// writeAudit writes a line like those of the router. As there, a change is not made without its line.
func (p *startPassword) writeAudit(ctx context.Context, command string) error {
	if p.audit == nil {
		return nil
	}
	line := slog.NewRecord(time.Now(), slog.LevelInfo, "audit", 0)
	line.Add("user", "", "client", "", "door", "settings", "outcome", "allowed", "command", command)
	err := p.audit.Handler().Handle(ctx, line) // a Logger would drop the error
	if err != nil {
		p.log.Error("the audit log cannot be written, so the commands that belong in it are refused", "error", err)
		return err
	}
	p.audit = nil // further attempts at the same change get no line
	return nil
}
