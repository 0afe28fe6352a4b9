package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"millrace/internal/bench/wire"
	"millrace/resp"
)

// regroup gives each stream a new group g that has read nothing. options are those of XGROUP CREATE.
func (s *system) regroup(ctx context.Context, streams []string, options ...string) error {
	places := s.places(streams)
	return parallel(len(places), func(i int) error {
		c, err := s.dial(ctx, places[i].addr)
		if err != nil {
			return err
		}
		defer c.Close()
		for _, name := range places[i].streams {
			if _, err := c.Ask("XGROUP", "DESTROY", name, "g"); err != nil {
				return err
			}
			if err := c.Command(append([]string{"XGROUP", "CREATE", name, "g", "0", "MKSTREAM"}, options...)...); err != nil {
				return err
			}
		}
		return nil
	})
}

// consumerCount is the COUNT of a consumer's reads, and the number of IDs in its XACKs.
const consumerCount = 10

// consumer returns a connection that reads a stream through its group. Each batch
// acknowledges the entries that the last one has delivered. The operations are entries.
func (s *system) consumer(ctx context.Context, stream string) (lane, error) {
	c, err := s.dial(ctx, s.home(stream))
	if err != nil {
		return lane{}, err
	}
	read := wire.Request(nil, "XREADGROUP", "GROUP", "g", "c", "COUNT", fmt.Sprint(consumerCount), "STREAMS", stream, ">")
	var ids [][]byte
	var batch []byte
	return lane{close: c.Close, step: func() (int, error) {
		batch = batch[:0]
		if len(ids) > 0 {
			batch = ack(batch, stream, ids)
		}
		batch = append(append(batch, read...), s.confirm...)
		if err := c.Send(batch); err != nil {
			return 0, err
		}
		if len(ids) > 0 {
			if _, err := c.Reply(false); err != nil {
				return 0, err
			}
			if want := fmt.Appendf(nil, ":%d", len(ids)); !bytes.Equal(c.Head, want) {
				return 0, fmt.Errorf("XACK of %d entries answered %s", len(ids), c.Head)
			}
		}
		reply, err := c.Reply(true)
		if err != nil {
			return 0, err
		}
		if ids, err = delivered(ids[:0], reply, nil); err != nil {
			return 0, err
		}
		return len(ids), s.confirmedBy(c)
	}}, nil
}

// ack appends an XACK to dst.
func ack(dst []byte, stream string, ids [][]byte) []byte {
	dst = resp.AppendArrayLen(dst, 3+len(ids))
	for _, word := range []string{"XACK", stream, "g"} {
		dst = resp.AppendBulk(dst, []byte(word))
	}
	for _, id := range ids {
		dst = resp.AppendBulk(dst, id)
	}
	return dst
}

// delivered appends the IDs in a reply to XREAD or XREADGROUP of one stream to ids. It
// calls each, unless nil, with the last value of every entry. The reply is [[stream, [[id, [field, value, …]], …]]].
// The IDs are copies.
func delivered(ids [][]byte, reply []byte, each func(value []byte)) ([][]byte, error) {
	if bytes.HasPrefix(reply, []byte("*-1")) {
		return ids, errEmpty
	}
	if reply[0] != '*' {
		return ids, fmt.Errorf("the server answered %s", bytes.TrimSpace(reply))
	}
	t := wire.Tokens{B: reply}
	if t.Array() != 1 || t.Array() != 2 {
		return ids, errMalformed
	}
	t.Bulk()
	if t.Bad || len(t.B) == 0 {
		return ids, errMalformed
	}
	return listed(ids, t.B, each)
}

// listed is delivered for a list of entries, such as the reply to XRANGE.
func listed(ids [][]byte, reply []byte, each func(value []byte)) ([][]byte, error) {
	if reply[0] != '*' {
		return ids, fmt.Errorf("the server answered %s", bytes.TrimSpace(reply))
	}
	t := wire.Tokens{B: reply}
	for range t.Array() {
		t.Array()
		// Reuse the memory of an ID that an earlier call has appended.
		if len(ids) < cap(ids) {
			ids = ids[:len(ids)+1]
		} else {
			ids = append(ids, nil)
		}
		last := &ids[len(ids)-1]
		*last = append((*last)[:0], t.Bulk()...)
		words := t.Array()
		if words < 2 || t.Bad {
			return ids, errMalformed
		}
		for range words - 1 {
			t.Bulk()
		}
		if value := t.Bulk(); each != nil {
			each(value)
		}
	}
	if t.Bad {
		return ids, errMalformed
	}
	return ids, nil
}

var errMalformed = errors.New("a reply has another shape than expected")

// worker returns a connection that handles jobs: it adds an entry, reads it through the
// group, acknowledges it and deletes it, and waits for each reply.
func (s *system) worker(ctx context.Context, stream string) (lane, error) {
	c, err := s.dial(ctx, s.home(stream))
	if err != nil {
		return lane{}, err
	}
	add, values := wire.Request(nil, "XADD", stream, "*", "v", string(make([]byte, valueBytes))), wire.NewNoise()
	read := wire.Request(nil, "XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "STREAMS", stream, ">")
	var ids [][]byte
	return lane{close: c.Close, step: func() (int, error) {
		renew(values, add, []int{len(add)}, valueBytes)
		if err := c.Send(add); err != nil {
			return 0, err
		}
		if _, err := c.Reply(false); err != nil {
			return 0, err
		}
		if err := c.Send(read); err != nil {
			return 0, err
		}
		reply, err := c.Reply(true)
		if err != nil {
			return 0, err
		}
		ids, err = delivered(ids[:0], reply, nil)
		if errors.Is(err, errEmpty) {
			return 0, errors.New("a job was added, but not delivered")
		}
		if err != nil {
			return 0, err
		}
		for _, request := range [][]byte{ack(nil, stream, ids), wire.Request(nil, "XDEL", stream, string(ids[0]))} {
			if err := c.Send(request); err != nil {
				return 0, err
			}
			if _, err := c.Reply(false); err != nil {
				return 0, err
			}
			if string(c.Head) != ":1" {
				return 0, fmt.Errorf("a job was acknowledged or deleted with the reply %s", c.Head)
			}
		}
		return 1, nil
	}}, nil
}
