package pop

import (
	"bytes"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// _RENEW: lets leases from before a reset of the shard's time end as if they had begun now.
var renewCmd = keyspace.Command{
	Name: "_renew", Arity: 1, Flags: command.Write | command.Internal, Group: "list", Level: level.TimeResets,
	Summary: "Lets leases count from now, after the shard's time was set back.",
	Work:    returnCmd.Work,
	Run:     runRenew,
}

func runRenew(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	sys := tx.Store.Sys
	if !sys.Reset.Leases {
		return resp.OK, nil
	}
	endMS := tx.NowMS + 1000*int64(sys.Settings.PopLeaseSeconds)
	leases, size := 0, 0
	hasRoom := func() bool { return leases < returnMaxLeases && size < returnMaxBytes }
	err := tx.EachSection(func(sec *keyspace.Section) (bool, error) {
		if sec.Leases.Count == 0 {
			return true, nil
		}
		lo, hi := keyspace.TimeBounds(sec.Slot, kv.SystemLeaseTime, endMS+1)
		err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			n, err := renew(tx, sec, key, endMS)
			leases, size = leases+1, size+n
			return hasRoom(), err
		})
		return hasRoom(), err
	})
	sys.Reset.Leases, sys.Dirty = !hasRoom(), true
	return resp.OK, err
}

// renew moves the lease with a key in the time index of sec to endMS, and returns its size.
func renew(tx *keyspace.Tx, sec *keyspace.Section, timeKey []byte, endMS int64) (size int, err error) {
	atMS, name := keyspace.TimeOfKey(timeKey)
	l, found, err := readLease(tx, sec.Slot, qualifiedIDOf(name))
	if err != nil || !found || l.atMS != atMS {
		return 0, keyspace.FirstError(err, fmt.Errorf("stream: the end %d of the lease %x is of no lease", atMS, name))
	}
	if err := endLease(tx, sec, atMS, name); err != nil {
		return 0, err
	}
	l.atMS = endMS
	return l.size(), storeLease(tx, sec, &l)
}

// renewedEnd returns the end of the lease with a name in the time index. A confirmation from before _RENEW names another end.
func renewedEnd(tx *keyspace.Tx, sec *keyspace.Section, name []byte) (atMS int64, found bool, err error) {
	if tx.Store.Sys.Reset.PeakMS == 0 {
		return 0, false, nil
	}
	l, found, err := readLease(tx, sec.Slot, qualifiedIDOf(name))
	return l.atMS, found && bytes.Equal(l.name(), name), err
}
