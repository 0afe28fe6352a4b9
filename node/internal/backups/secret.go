package backups

import (
	"context"
	"errors"
	"maps"
	"slices"

	"millrace/node/datadir"
	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/resp"
)

// Each node has a random secret, with which a backup seals the key of its hashes. Only a user who may take backups
// can read it, and that user can read all data anyway. It lies in the stable store of the meta group.
var backupSecretKey = []byte("BackupSecret")

// MILLRACE BACKUP SECRETS: the secrets of the nodes that answer, in order, as JSON in an array of one element.
func (b *Service) secrets(ctx context.Context, _ []string) resp.Value {
	all := gather.All(ctx, b.Gatherer, []string{"secret"}, func(parts map[string]string, _ []string) any {
		return slices.Sorted(maps.Values(parts))
	})
	if all.IsErr() {
		return all
	}
	return resp.Array(all)
}

func (b *Service) secretPart(context.Context, []string) resp.Value {
	b.mu.Lock()
	defer b.mu.Unlock()
	store := b.Log.Store(placement.MetaShard)
	secret, err := store.Get(backupSecretKey)
	if errors.Is(err, raftlog.ErrNotFound) {
		secret = []byte(datadir.RandomID())
		err = store.Set(backupSecretKey, secret)
	}
	return subcommand.Reply(string(secret), err)
}
