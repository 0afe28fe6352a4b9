package streams

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A delayed entry that falls due at the source reaches the mirror as two changes: a new entry, and a ticket that is gone. If the source
// were lost between them, the promoted copy would add the entry again. So the write that brings entries also removes their tickets.
//
// No entry says which ticket it had. But it has the fields of that ticket, its ID is not before the ticket's time, and the source no
// longer has the ticket. Among equal tickets, the earliest has fallen due first. The entry of a schedule has its name and its time.

// _MIRRORDUE key from waiting: removes the tickets of the entries from an ID on. The source has no ticket before waiting.
var mirrorDue = keyspace.Command{
	Command: command.Command{
		Name: "_mirrordue", Arity: 4, Flags: command.Write | command.Internal, Group: "server", Level: level.MirrorsCarryState,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Removes the delayed entries that a mirror has just copied as entries.",
	},
	Work: keyspace.Work{Fixed: 50 + maxDueTickets + (repeatUnits+8)*feedEntries},
	Run:  withTx(runMirrorDue),
}

// maxDueTickets and maxDueBytes bound the tickets that are compared with one page of entries. The next StatePage removes any others.
const maxDueTickets, maxDueBytes = 16 * feedEntries, 16 * feedBytes

func runMirrorDue(tx *Tx, argv [][]byte) (resp.Value, error) {
	ids, refusal := parseIDs(argv[2:])
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.mirroredStream(argv[1])
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	tickets, err := tx.goneTickets(h, ids[1])
	if err != nil || len(tickets) == 0 && h.sched.repeating == 0 {
		return resp.OK, err
	}
	var fallen []ID
	left := feedEntries
	err = tx.eachEntry(h, ids[0], MaxID, false, func(id ID, raw []byte) (bool, error) {
		words, err := entryWords(raw)
		if err != nil {
			return false, err
		}
		fields := string(appendEntry(nil, words))
		if equal := tickets[fields]; len(equal) > 0 && equal[0].MS <= id.MS {
			fallen = append(fallen, equal[0])
			tickets[fields] = equal[1:]
		} else {
			err = tx.skipRun(h, words, ids[1])
		}
		left--
		return left > 0, err
	})
	if err != nil {
		return resp.Value{}, err
	}
	return resp.OK, tx.dropTickets(h, fallen)
}

// goneTickets returns the first tickets of delayed entries before waiting, by their stored fields.
func (tx *Tx) goneTickets(h *Head, waiting ID) (map[string][]ID, error) {
	tickets, room := make(map[string][]ID), pageRoom{items: maxDueTickets, bytes: maxDueBytes}
	err := tx.eachScheduled(h, ID{}, func(ticket ID, record []byte) (bool, error) {
		if !ticket.Less(waiting) || h.Last.MS < ticket.MS {
			return false, nil
		}
		s, err := decodeScheduled(record)
		if err == nil && !s.repeats() {
			tickets[string(s.entry)] = append(tickets[string(s.entry)], ticket)
		}
		return room.take(len(record)), err
	})
	return tickets, err
}

// skipRun moves a schedule to its next time if the entry with these words is one of its runs.
func (tx *Tx) skipRun(h *Head, words [][]byte, waiting ID) error {
	n := len(words)
	if h.sched.repeating == 0 || n < 4 || !bytes.Equal(words[n-4], []byte("_sched-name")) {
		return nil
	}
	atMS, ok := command.ParseInt(words[n-1])
	if !ok || atMS < 0 || atMS > maxTicketPart || !validScheduleName(words[n-3]) {
		return nil
	}
	ticket, s, err := tx.findScheduled(h, words[n-3])
	if err != nil || s == nil || !s.repeats() || uint64(atMS) < ticket.MS || !ticket.Less(waiting) {
		return err
	}
	_, nextMS, err := s.runs(int64(ticket.MS), atMS)
	if err != nil {
		return err
	}
	if err := tx.dropTickets(h, []ID{ticket}); err != nil || nextMS == 0 {
		return err
	}
	return tx.schedule(h, ID{uint64(nextMS), ticket.Seq}, s)
}
