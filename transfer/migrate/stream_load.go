package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"millrace/admin"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// A large stream of Millrace goes to a draft in pieces, as a partition does, and XPART ADOPT then gives the draft its name. The
// pieces are payloads of RESTORE, so the stream arrives with all that a small one has.
//
// A target below feature level 7 has no XPART ADOPT. It gets the commands that make a stream of Redis (streamType.build).

// refusalOfPieces returns the error that the target has for the draft of an ordinary stream. It asks once, and changes nothing.
func (im *Import) refusalOfPieces() error {
	im.piecesAsked.Do(func() {
		_, im.piecesRefusal = im.target.do("XPART", "LOAD", string(protocol.StreamDraftName(im.id, nil)), "0", "")
	})
	return im.piecesRefusal
}

// takesPieces reports whether the target has XPART ADOPT, and the user may load drafts.
func (im *Import) takesPieces() (bool, error) {
	err := im.refusalOfPieces()
	if admin.Refused(err, "ERR", "NOPERM") {
		return false, nil
	}
	return err == nil, err
}

// needsPieces reports whether s has jobs that commands would give other tickets, other times or another order.
func needsPieces(s *rdb.Stream) bool {
	return s.Tickets > 0 || slices.ContainsFunc(s.Groups, func(g rdb.Group) bool {
		holdsKeys := isOrdered(g) && len(g.Pending)+len(g.Order.Parked) > 0
		return holdsKeys || len(releaseOrder(&g)) > 0
	})
}

var errNeedsPieces = errors.New("it is a large stream with scheduled, released or ordered entries, which need a cluster at feature level 7 " +
	"and a user who may run XPART: see millrace cluster upgrade, or leave it out with --match")

// checkTakesPieces returns an error unless the target takes the stream key, which needs pieces.
func (im *Import) checkTakesPieces(key string) error {
	takes, err := im.takesPieces()
	if err == nil && !takes {
		err = errNeedsPieces
	}
	return keyError(key, err)
}

func (streamType) loadLarge(l *linesLoader, k *fileKey) error {
	switch takes, err := l.takesPieces(); {
	case err != nil:
		return err
	case takes:
		return l.loadInPieces(k)
	case needsPieces(k.Stream):
		return errNeedsPieces
	}
	if hasHistory(k.Stream) {
		if err := l.leaveOut(&l.Tally, "the counters and the times of consumers of a large stream", string(k.Name)); err != nil {
			return err
		}
	}
	return l.buildLarge(k, settingsOf(k.Stream))
}

// hasHistory reports whether s has counters or times that commands cannot set.
func hasHistory(s *rdb.Stream) bool {
	countsIDs := s.IDMP != nil && s.IDMP.Added+s.IDMP.Duplicates > 0
	return countsIDs || protocol.HasCounts(s) || slices.ContainsFunc(s.Groups, func(g rdb.Group) bool {
		retry := protocol.RetryOf(&g)
		return len(g.Consumers) > 0 || retry.Redeliveries+retry.DeadLetters > 0
	})
}

// loadInPieces replaces a key of the target with the ordinary stream k. After an error, the key has its old value.
func (l *linesLoader) loadInPieces(k *fileKey) error {
	d := &drafts{linesLoader: l, key: string(k.Name), names: []string{string(protocol.StreamDraftName(l.id, k.Name))}, pieces: []uint64{0}}
	if err := l.checkReplaceable(d.key); err != nil {
		return err
	}
	err := eachPiece(k.Key, nil, d.send)
	if err = cmp.Or(err, k.readErr); l.DryRun {
		return err
	}
	if err == nil {
		err = d.adopt(k.Key)
	}
	if err != nil && !admin.Passing(err) { // if the target is away, the draft expires
		return errors.Join(err, l.drop(d.names...))
	}
	return err
}

// adopt turns the only draft into the stream k. XPART ADOPT uses it up, so it is repeated only if the draft is still there.
func (d *drafts) adopt(k *rdb.Key) error {
	draft, sent := d.names[0], false
	pieces, options := strconv.FormatUint(d.pieces[0], 10), string(protocol.DraftOptions(k.Stream))
	return d.target.with(func(c *admin.Conn) error {
		repeats := sent
		sent = true
		_, err := c.Do("XPART", "ADOPT", draft, d.key, pieces, fmt.Sprint(k.ExpireAtMS), options, "REPLACE")
		switch {
		case !admin.Refused(err, "ERR the draft is missing"):
			return err
		case repeats:
			return checkAdopted(c, d.key, k.Stream)
		}
		return errDraftGone
	})
}

var errDraftGone = errors.New("its draft is no longer in the cluster; repeat the import")

// checkAdopted returns errDraftGone unless key has the counters of s. An XPART ADOPT whose reply was lost has then been done.
func checkAdopted(c *admin.Conn, key string, s *rdb.Stream) error {
	about, err := c.Do("XINFO", "STREAM", key)
	if err != nil && !admin.Refused(err, "ERR", "WRONGTYPE") {
		return err
	}
	if err != nil || field(about, "last-generated-id") != s.Last.String() || uint64(admin.Field(about, "entries-added").Int) != s.Added {
		return errDraftGone
	}
	return nil
}
