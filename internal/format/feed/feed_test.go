package feed

import (
	"bytes"
	"fmt"
	"testing"
)

func record(index uint64, size int) Record {
	return Record{Index: index, AddedNS: int64(index), Messages: Append(nil, Message{Channel: fmt.Append(nil, index), Payload: make([]byte, size)})}
}

// wantPage checks the page after an index, shown as the channels of its messages, its Through and its Child.
func wantPage(t *testing.T, r *Ring, after uint64, want string) {
	t.Helper()
	p, err := ParsePage(r.Page(after))
	messages, err2 := Decode(p.Messages)
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	var channels []string
	for _, m := range messages {
		channels = append(channels, string(m.Channel))
	}
	got := fmt.Sprint(channels, p.Through, p.Child)
	if p.Lost {
		got = "lost"
	}
	if got != want {
		t.Errorf("after %d: %s, want %s", after, got, want)
	}
	if news := p.Lost || p.Child != 0 || len(messages) > 0; after != Now && r.HasNews(after) != news {
		t.Errorf("after %d: HasNews is not %v", after, news)
	}
}

func TestRing(t *testing.T) {
	r := &Ring{MaxBytes: 1 << 20}
	r.Resume(3)
	r.Add(10, []Record{record(5, 1), record(7, 1), record(9, 1)})
	wantPage(t, r, 2, "lost")
	wantPage(t, r, 3, "[5 7 9] 10 0")
	wantPage(t, r, 9, "[] 10 0")
	wantPage(t, r, 12, "[] 12 0") // this replica is behind the one that was asked before
	wantPage(t, r, Now, "[] 10 0")
	r.Expire(6)
	r.Resume(10) // Raft was restarted
	wantPage(t, r, 4, "lost")
	wantPage(t, r, 5, "[7 9] 10 0")
	r.Resume(20) // a snapshot
	wantPage(t, r, 19, "lost")
	wantPage(t, r, 20, "[] 20 0")

	r.Add(23, []Record{record(21, pageBytes), record(22, 1)})
	r.End(8)
	wantPage(t, r, 20, "[21] 21 0") // the children come only after all messages
	wantPage(t, r, 21, "[22] 23 8")
	wantPage(t, r, Now, "[] 23 8")
}

func TestRingIsBounded(t *testing.T) {
	r := &Ring{MaxBytes: 10_000}
	for i := uint64(1); i <= 100; i++ {
		if r.Add(i, []Record{record(i, 4000)}); r.Bytes() > r.MaxBytes {
			t.Fatalf("%d bytes", r.Bytes())
		}
	}
	wantPage(t, r, 97, "lost")
	wantPage(t, r, 98, "[99 100] 100 0")
	r.Add(101, []Record{record(101, 50_000)})
	wantPage(t, r, 100, "[101] 101 0")
	if r.Expire(102); r.Bytes() != 0 {
		t.Errorf("%d bytes in an empty ring", r.Bytes())
	}
}

func FuzzPage(f *testing.F) {
	f.Add(Page{Through: 7, Child: 3, Messages: Append(record(1, 3).Messages, Message{Sharded: true})}.appendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := ParsePage(b)
		if err != nil {
			return
		}
		if again := p.appendTo(nil); !bytes.Equal(again, b) {
			t.Fatalf("%x is written as %x", b, again)
		}
		messages, _ := Decode(p.Messages)
		for _, m := range messages {
			if again, err := Decode(Append(nil, m)); err != nil || fmt.Sprint(again) != fmt.Sprint([]Message{m}) {
				t.Fatalf("%v is read as %v, %v", m, again, err)
			}
		}
	})
}
