package generic_test

import (
	"bytes"
	"encoding/binary"
	"hash/crc64"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
)

// Replicas of release 0.2 refuse the short back length of Valkey 9.1, so RESTORE takes it only from level 4 on.
func TestRestoreShortBackLength(t *testing.T) {
	const size, typeHashListpack = 16378, 16
	value := binary.LittleEndian.AppendUint32([]byte{0xF0}, size)
	elements := slices.Concat([]byte("\x81f\x02"), value, bytes.Repeat([]byte("x"), size), []byte{0x7F, 0xFF})
	total := uint32(6 + len(elements) + 1)
	payload := binary.BigEndian.AppendUint32([]byte{typeHashListpack, 0x80}, total)
	payload = slices.Concat(binary.LittleEndian.AppendUint32(payload, total), []byte{2, 0}, elements, []byte{0xFF, 10, 0})
	payload = binary.LittleEndian.AppendUint64(payload, ^crc64.Update(^uint64(0), crc64.MakeTable(0x95ac9329ac4bc9b5), payload))
	for l, want := range map[uint8]string{level.Three: "Bad data format", level.Four: "OK"} {
		r := statetest.NewRig(t)
		r.State.SetLevel(l)
		if got := r.Restore(payload); !strings.Contains(got, want) {
			t.Errorf("level %d answers %s", l, got)
		}
	}
}
