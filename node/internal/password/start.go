package password

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/ownaudit"
	"millrace/node/placement"
	"millrace/router"
)

const (
	// resetFile is made by the operator in the data directory. It lets the next start make the default user anew.
	resetFile = "reset-default-user"
	// passwordPause is the time between two attempts to reach the cluster.
	passwordPause = 250 * time.Millisecond
	// passwordPoll is the time between two questions whether the other nodes have the new password too.
	passwordPoll = time.Second
	// absentWait is how long a new password waits for a node that is down, so that a mere restart of that node decides nothing.
	absentWait = 30 * time.Second
	// historyPause is the time between two attempts to save the history.
	historyPause = 5 * time.Second
)

// StartSetting gives the setting requirepass of this node to the cluster, when Decide says so or the operator
// has made resetFile. A new password changes no rights, because files are also replaced by routine. Only resetFile does.
//
// The goroutine of Run owns it.
type StartSetting struct {
	log     *slog.Logger
	audit   *ownaudit.Log
	dir     string
	history *History

	leaderMap func(ctx context.Context) (*placement.Map, error) // with all acknowledged changes
	askAll    func(ctx context.Context, m *placement.Map) []Member
	change    func(ctx context.Context, version uint64, rules map[string]string) error // as router.Users

	reset       bool      // the operator has asked for a reset, which is yet to be made
	agreedSince time.Time // since when only nodes that are down lack the password; zero otherwise
}

// Env is what a StartSetting needs of its node.
type Env struct {
	Log    *slog.Logger
	Audit  *ownaudit.Log
	Dir    string // the data directory
	Caller *leadercall.Caller
	// Change replaces the rules of some users, if the users still have version. It is router.Users.Change.
	Change func(ctx context.Context, version uint64, rules map[string]string) error
}

// NewStartSetting returns the task for the setting in the history of files.
func NewStartSetting(env Env, files *Files) *StartSetting {
	return &StartSetting{
		log: env.Log, audit: env.Audit, dir: env.Dir, history: files.History, askAll: files.askAll, change: env.Change,
		leaderMap: func(ctx context.Context) (*placement.Map, error) {
			v, err := env.Caller.Do(ctx, placement.MetaShard, call.Read, []byte("MAP"))
			if err != nil {
				return nil, err
			}
			return placement.DecodeMap(v.Str)
		},
	}
}

// Sums returns the sums of the setting requirepass and of its second form, or nil if there is no such setting.
func Sums(setting, secondForm string) []string {
	if setting == "" {
		return nil
	}
	return slices.Compact([]string{acl.Hash(setting), acl.Hash(cmp.Or(secondForm, setting))})
}

// Run applies the setting when that is due, and keeps the history on disk, until ctx ends.
func (p *StartSetting) Run(ctx context.Context) error {
	settled, warned := p.history.given == nil, false
	if settled {
		p.takeResetFile()
	}
	p.save()       // a first start must be remembered, even if it never reaches the cluster
	defer p.save() // for the last change
	for {
		var pause time.Duration
		if !settled {
			var err error
			pause = passwordPoll
			if settled, err = p.try(ctx); err != nil {
				p.log.Debug("the setting requirepass waits for the cluster", "error", err)
				pause = passwordPause
			}
		}
		if settled && !warned && p.history.outdated() {
			p.log.Warn("the password given with --requirepass is not valid any more: the cluster keeps another for the default user, set with CONFIG SET requirepass or ACL SETUSER")
			warned = true
		}
		if !p.save() {
			pause = cmp.Or(pause, historyPause)
		}
		var again <-chan time.Time
		if pause > 0 {
			again = time.After(pause)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.history.changed:
		case <-again:
		}
	}
}

// save saves the history, and reports whether that has worked. A full disk must not stop the node.
func (p *StartSetting) save() bool {
	err := p.history.save()
	if err != nil {
		p.log.Debug("the history of passwords was not saved", "error", err)
	}
	return err == nil
}

// takeResetFile reports whether the operator has asked for a reset. It removes the file first, so that no later start repeats the reset.
func (p *StartSetting) takeResetFile() bool {
	err := datadir.RemoveFile(filepath.Join(p.dir, resetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	if err == nil && p.history.given == nil {
		err = errors.New("the node has no requirepass")
	}
	if err != nil {
		p.log.Warn("the file reset-default-user is ignored", "error", err)
	}
	return err == nil
}

// try changes the default user if that is due. settled says that the setting needs no further attempt.
func (p *StartSetting) try(ctx context.Context) (settled bool, err error) {
	m, err := p.leaderMap(ctx)
	if err != nil {
		return false, err
	}
	if isFirst := p.history.follow(m); isFirst { // only with a quorum, so that the request outlives a restart before that
		p.reset = p.takeResetFile()
	}
	if p.reset {
		err := p.replace(ctx, m)
		return err == nil, err
	}
	rules := DefaultRules(m)
	eachNodeUsesItsOwn := rules == ""
	if eachNodeUsesItsOwn || p.history.isIn(passwordsIn(rules)) {
		p.history.retire()
		return true, nil
	}
	verdict := Decide(p.askAll(ctx, m))
	if verdict != ReplaceLater {
		p.agreedSince = time.Time{}
	} else if p.agreedSince.IsZero() {
		p.agreedSince = time.Now()
	}
	waitedInVain := verdict == ReplaceLater && time.Since(p.agreedSince) >= absentWait
	switch {
	case ctx.Err() != nil: // the answers are incomplete
		return false, ctx.Err()
	case verdict == Stale:
		p.history.retire()
		return true, nil
	case verdict == Keep:
		p.history.setPending(false, m)
		return true, nil
	case verdict == Replace, waitedInVain:
		err := p.replace(ctx, m)
		return err == nil, err
	}
	if began := p.history.setPending(true, m); began {
		p.log.Warn("the new password of the setting requirepass is valid on this node only, until all nodes have it")
	}
	return false, nil
}

// replace gives the password of the setting to the default user of m, and all rights too if a reset was asked for.
func (p *StartSetting) replace(ctx context.Context, m *placement.Map) error {
	old := DefaultRules(m)
	words, command := []string{"resetpass", "#" + p.history.given[0]}, "CONFIG SET requirepass (redacted)"
	if p.reset {
		words, command = []string{"reset", "on", words[1], "~*", "&*", "+@all"}, "ACL SETUSER default reset on (redacted) ~* &* +@all"
	}
	users, _ := acl.Parse(router.Commands(), map[string]acl.Rules{acl.Default: {Text: old}}, nil) // damaged rules give a user without rights
	user, err := users.Get(acl.Default).Apply(router.Commands(), words)
	if err != nil {
		return err
	}
	if user.Rules() == old {
		p.history.retire()
		return nil
	}
	attempted := false
	err = p.audit.Around(ctx, command, func() error {
		attempted = true
		return p.change(ctx, m.UsersVersion, map[string]string{acl.Default: user.Rules()})
	})
	if !attempted {
		p.log.Error("the audit log cannot be written, so the commands that belong in it are refused", "error", err)
	}
	if err != nil {
		return err
	}
	if !p.reset {
		p.history.noteReplaced(passwordsIn(old))
	}
	p.log.Warn("the setting requirepass has replaced the password of the default user", "rights_reset", p.reset, "user_is_on", user.Enabled)
	return nil
}
