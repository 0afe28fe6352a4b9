package migrate

import (
	"bufio"
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"millrace/resp"
)

// pausable returns a master that keeps the latest end of all pauses, as Redis does, and a function that says how long it stays paused.
func pausable(t *testing.T) (m *master, left func() time.Duration) {
	var endMS atomic.Int64
	serve := func(nc net.Conn) {
		in := resp.NewValueReader(bufio.NewReader(nc), 0)
		for v, err := in.ReadValue(); err == nil; v, err = in.ReadValue() {
			words := texts(v.Elems)
			if len(words) != 4 || words[1] != "PAUSE" {
				t.Errorf("the source gets %q", words)
				nc.Close()
				return
			}
			ms, _ := strconv.ParseInt(words[2], 10, 64)
			endMS.Store(max(endMS.Load(), time.Now().UnixMilli()+ms))
			nc.Write([]byte("+OK\r\n"))
		}
	}
	m = &master{redis: Redis{Dial: func(context.Context, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serve(server)
		return client, nil
	}}}
	m.pool = newPool(t.Context(), m.connect)
	return m, func() time.Duration {
		return max(time.Until(time.UnixMilli(endMS.Load())), 0).Round(10 * time.Millisecond)
	}
}

func TestPause(t *testing.T) {
	for name, tc := range map[string]struct {
		whole         time.Duration
		keep          bool
		held          bool // after a minute
		afterwardLeft time.Duration
	}{
		"a failure lets the writers go on": {whole: 5 * time.Minute, held: true},
		"a success keeps the whole time":   {whole: 5 * time.Minute, keep: true, held: true, afterwardLeft: 4 * time.Minute},
		"no lease goes beyond that time":   {whole: time.Minute - time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, left := pausable(t)
			p, err := beginPause(m, time.Now().Add(tc.whole))
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if got := left(); got > pauseLease || got > 0 != tc.held {
				t.Errorf("%s: after a minute, %v are left", name, got)
			}
			if tc.keep {
				err = p.keep()
			}
			if p.release(); left() != tc.afterwardLeft || err != nil {
				t.Errorf("%s: at the end, %v are left; %v", name, left(), err)
			}
		})
	}
}
