package feed

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A delayed entry that falls due at the source reaches the mirror as two changes: a new entry, and a ticket that is gone. If the source
// were lost between them, the promoted copy would add the entry again. So the write that brings entries also removes their tickets.
//
// No entry says which ticket it had. But it has the fields of that ticket, its ID is not before the ticket's time, and the source no
// longer has the ticket. Among equal tickets, the earliest has fallen due first. The entry of a schedule has its name and its time.

// _MIRRORDUE key from waiting: removes the tickets of the entries from an ID on. The source has no ticket before waiting.
var mirrorDueCmd = keyspace.Command{
	Name: "_mirrordue", Arity: 4, Flags: command.Write | command.Internal, Group: "server", Level: level.MirrorsCarryState,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Removes the delayed entries that a mirror has just copied as entries.",
	Work:    keyspace.Work{Fixed: 50 + maxDueTickets + (entries.RepeatUnits+8)*feedEntries},
	Run:     store.WithTx(runMirrorDue),
}

// maxDueTickets and maxDueBytes bound the tickets that are compared with one page of entries. The next StatePage removes any others.
const maxDueTickets, maxDueBytes = 16 * feedEntries, 16 * feedBytes

func runMirrorDue(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := protocol.ParseIDs(argv[2:])
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := mirroredStream(tx, argv[1])
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	tickets, err := goneTickets(tx, h, ids[1])
	if err != nil || len(tickets) == 0 && h.Sched.Repeating == 0 {
		return resp.OK, err
	}
	var fallen []streamid.ID
	left := feedEntries
	err = tx.EachEntry(h, ids[0], streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		words, err := protocol.EntryWords(raw)
		if err != nil {
			return false, err
		}
		fields := string(protocol.AppendEntry(nil, words))
		if equal := tickets[fields]; len(equal) > 0 && equal[0].MS <= id.MS {
			fallen = append(fallen, equal[0])
			tickets[fields] = equal[1:]
		} else {
			err = skipRun(tx, h, words, ids[1])
		}
		left--
		return left > 0, err
	})
	if err != nil {
		return resp.Value{}, err
	}
	return resp.OK, dropTickets(tx, h, fallen)
}

// goneTickets returns the first tickets of delayed entries before waiting, by their stored fields.
func goneTickets(tx *store.Tx, h *store.Head, waiting streamid.ID) (map[string][]streamid.ID, error) {
	tickets, room := make(map[string][]streamid.ID), store.PageRoom{Items: maxDueTickets, Bytes: maxDueBytes}
	err := tx.EachScheduled(h, streamid.ID{}, func(ticket streamid.ID, record []byte) (bool, error) {
		if !ticket.Less(waiting) || h.Last.MS < ticket.MS {
			return false, nil
		}
		s, err := protocol.DecodeScheduled(record)
		if err == nil && !s.Repeats() {
			tickets[string(s.Entry)] = append(tickets[string(s.Entry)], ticket)
		}
		return room.Take(len(record)), err
	})
	return tickets, err
}

// skipRun moves a schedule to its next time if the entry with these words is one of its runs.
func skipRun(tx *store.Tx, h *store.Head, words [][]byte, waiting streamid.ID) error {
	n := len(words)
	if h.Sched.Repeating == 0 || n < 4 || !bytes.Equal(words[n-4], []byte("_sched-name")) {
		return nil
	}
	atMS, ok := command.ParseInt(words[n-1])
	if !ok || atMS < 0 || atMS > entries.MaxTicketPart || !protocol.ValidScheduleName(words[n-3]) {
		return nil
	}
	ticket, s, err := entries.FindScheduled(tx, h, words[n-3])
	if err != nil || s == nil || !s.Repeats() || uint64(atMS) < ticket.MS || !ticket.Less(waiting) {
		return err
	}
	_, nextMS, err := s.Runs(int64(ticket.MS), atMS)
	if err != nil {
		return err
	}
	if err := dropTickets(tx, h, []streamid.ID{ticket}); err != nil || nextMS == 0 {
		return err
	}
	return entries.Schedule(tx, h, streamid.ID{MS: uint64(nextMS), Seq: ticket.Seq}, s)
}
