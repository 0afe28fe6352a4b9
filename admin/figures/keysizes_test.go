package figures

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
)

func TestKeyRanking(t *testing.T) {
	var step, all KeyRanking
	for i := range 5000 {
		step.Add(admin.KeySize{DB: 2, Key: admin.Text(fmt.Sprint(i)), Type: "string", Bytes: uint64(i * 7 % 5000)}, false)
	}
	step.Add(admin.KeySize{Key: "orders", Type: "stream", Bytes: 6000}, false)
	all.Add(admin.KeySize{Key: "orders", Type: "stream", Bytes: 7000}, true)
	all.Merge(step.Result())
	got := all.Result()
	if len(got.Rows) != MaxKeySizes || got.Rows[0].Bytes != 13_000 || got.Rows[1].Bytes != 4999 || got.Rows[99].Bytes != 4901 {
		t.Errorf("rows: %v", got.Rows)
	}
	if want := []admin.KeyTotal{{DB: 2, Type: "string", Keys: 5000, Bytes: 4999 * 2500}, {Type: "stream", Keys: 1, Bytes: 13_000}}; !slices.Equal(got.Totals, want) {
		t.Errorf("totals: %v", got.Totals)
	}
}

func TestKeyRankingBoundsLongNames(t *testing.T) {
	var r KeyRanking
	name := admin.Text(strings.Repeat("n", maxNameBytes/16))
	for i := range MaxKeySizes {
		r.Add(admin.KeySize{Key: name, Type: "string", Bytes: uint64(i)}, false)
	}
	if rows := r.Result().Rows; len(rows) != 16 || rows[0].Bytes != MaxKeySizes-1 {
		t.Errorf("%d rows, the first with %d bytes", len(rows), rows[0].Bytes)
	}
}
