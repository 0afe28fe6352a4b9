package migrate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// Pending entries follow their entries closely, and a deleted one gets a stand-in. If these steps change, spoolFormat must rise.
func TestStepsOfStream(t *testing.T) {
	chunk := new(rdb.Chunk)
	for ms := uint64(2); ms <= 151; ms++ {
		chunk.Entries = append(chunk.Entries, rdb.Entry{ID: streamid.ID{MS: ms}, Words: [][]byte{[]byte("f"), []byte("v")}})
	}
	group := rdb.Group{Name: []byte("g"), Consumers: []rdb.Consumer{{Name: []byte("ann")}}, Delivered: streamid.ID{MS: 152}}
	for _, ms := range []uint64{1, 101, 102, 152} {
		group.Pending = append(group.Pending, rdb.Pending{ID: streamid.ID{MS: ms}, DeliveredMS: 7, Deliveries: 2})
	}
	k := &rdb.Key{Chunks: slices.Values([]*rdb.Chunk{chunk})}
	k.Stream = &rdb.Stream{
		Chunks: []rdb.Chunk{*chunk}, Groups: []rdb.Group{group}, Length: 150, Added: 152, Last: streamid.ID{MS: 152}, MaxDeleted: streamid.ID{MS: 152},
	}
	b := &builder{key: "s"}
	b.value(k)
	var got []string
	for _, s := range b.steps {
		if !slices.Contains(s.words, "v") { // leaves out the entries
			got = append(got, fmt.Sprint(s.number, s.words))
		}
	}
	want := []string{
		"1 [XGROUP CREATE s g 0 MKSTREAM]",
		"2 [XGROUP CREATECONSUMER s g ann]",
		"3 [XADD s 1-0  ]",
		"104 [XCLAIM s g ann 0 1-0 101-0 TIME 7 RETRYCOUNT 2 FORCE JUSTID]",
		"155 [XADD s 152-0  ]",
		"156 [XCLAIM s g ann 0 102-0 152-0 TIME 7 RETRYCOUNT 2 FORCE JUSTID]",
		"157 [XDEL s 152-0]",
		"158 [XTRIM s MAXLEN 150]",
		"159 [XSETID s 152-0 ENTRIESADDED 152 MAXDELETEDID 152-0]",
		"160 [XGROUP SETID s g 152-0 ENTRIESREAD 0]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the steps are\n%s", strings.Join(got, "\n"))
	}
}

func TestSpoolOfFirstVersionIsRefused(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, stateFile), []byte(`{"id":"a","source":"b","cluster":"c","match":"*"}`), 0o600)
	if _, err := openSpool(dir); !errors.Is(err, errOtherFormat) {
		t.Error(err)
	}
}
