package measure

import (
	"io"
	"maps"
	"slices"
	"testing"
)

func TestClients(t *testing.T) {
	var m Clients
	probe, readers := Client{Node: 1, Shard: 2}, Client{Node: 1}
	wantOutages := func(when string, want ...Outage) {
		t.Helper()
		if got := m.Outages(); !slices.Equal(got, want) {
			t.Errorf("%s: outages %v, want %v", when, got, want)
		}
	}
	m.Note(probe, 1, io.EOF)
	m.Note(probe, 2, nil)
	m.Note(readers, 2, io.EOF)
	wantOutages("after a reply")
	if got, want := m.Take(), (map[Client]Tally{probe: {1, 1, io.EOF}, readers: {0, 1, io.EOF}}); !maps.Equal(got, want) {
		t.Errorf("calls %v, want %v", got, want)
	}
	m.Note(probe, 3, io.EOF)
	if got, want := m.Take(), (map[Client]Tally{probe: {0, 1, io.EOF}}); !maps.Equal(got, want) {
		t.Errorf("calls since Take %v, want %v", got, want)
	}
	m.Note(probe, 4, io.EOF)
	m.Excuse(0)
	wantOutages("after two errors", Outage{probe, 3, 4, io.EOF})
	m.Excuse(1)
	wantOutages("after an excuse")
}
