package backups

import (
	"fmt"
	"testing"
	"time"
)

func TestArchiveReport(t *testing.T) {
	var a archiveReport
	for _, step := range []struct {
		name           string
		untilMS, nowMS int64
		want           string
	}{
		{"the first report", 100_000, 108_000, "&{100000 8000 false}"},
		{"an older one", 90_000, 150_000, "&{100000 50000 false}"},
		{"two segments and the slack are over", 100_000, 150_001, "&{100000 50001 true}"},
		{"it goes on", 150_000, 150_001, "&{150000 1 false}"},
		{"its moment lies ahead", 9_000_000, 160_000, "&{160000 0 false}"},
		{"it is stuck there", 9_000_000, 220_000, "&{160000 60000 true}"},
		{"it goes on there", 9_000_001, 230_000, "&{230000 0 false}"},
		{"the clock is an hour ahead", 9_000_002, 3_830_000, "&{3830000 0 false}"},
		{"the clock is set back", 9_000_003, 235_000, "&{235000 0 false}"},
		{"the clock is ahead again", 9_000_004, 3_836_000, "&{3836000 0 false}"},
		{"it is stuck, and the clock is set back", 9_000_004, 237_000, "&{237000 0 false}"},
		{"it is still stuck", 9_000_004, 297_000, "&{237000 60000 true}"},
		{"it is forgotten", 0, 300_000, "<nil>"},
	} {
		a.note(step.untilMS, step.nowMS, 10*time.Second)
		if got := fmt.Sprint(a.status(step.nowMS)); got != step.want {
			t.Errorf("%s: %s, want %s", step.name, got, step.want)
		}
	}
}

func TestArchiveIsAwaited(t *testing.T) {
	for _, c := range []struct {
		name string
		lag  time.Duration
		want bool
	}{
		{"it has stalled", 14 * time.Minute, true},
		{"it has ended", 15 * time.Minute, false},
	} {
		b := &Service{NowMS: func() int64 { return 1000 + c.lag.Milliseconds() }}
		if _, awaited := b.ArchiveLag(); awaited {
			t.Error("an archive is awaited before its first report")
		}
		b.archive.note(1000, 1000, 10*time.Second)
		if lag, awaited := b.ArchiveLag(); lag != c.lag || awaited != c.want {
			t.Errorf("%s: lag %v, awaited %v", c.name, lag, awaited)
		}
	}
}

// oneValue is a stableStore that counts its writes.
type oneValue struct {
	value  []byte
	writes int
}

func (s *oneValue) Get([]byte) ([]byte, error) { return s.value, nil }

func (s *oneValue) Set(_, value []byte) error {
	s.value = value
	s.writes++
	return nil
}

func TestStoredArchiveIsAwaitedFromTheStart(t *testing.T) {
	var before archiveReport
	var disk oneValue
	for untilMS := int64(1000); untilMS <= 21_000; untilMS += 100 {
		before.note(untilMS, untilMS, 100*time.Millisecond)
		if err := before.store(&disk); err != nil {
			t.Fatal(err)
		}
	}
	if disk.writes != 3 {
		t.Errorf("the reports of 20 s have caused %d writes", disk.writes)
	}
	const down = time.Hour
	nowMS := 21_000 + down.Milliseconds()
	b := &Service{NowMS: func() int64 { return nowMS }}
	b.archive.load(&disk, nowMS)
	if lag, awaited := b.ArchiveLag(); lag != down || !awaited {
		t.Errorf("at the start: lag %v, awaited %v", lag, awaited)
	}
	nowMS += archivePatience.Milliseconds()
	if _, awaited := b.ArchiveLag(); awaited {
		t.Error("an archive that stays silent is still awaited")
	}
	b.archive.note(0, nowMS, 0)
	if err := b.archive.store(&disk); err != nil {
		t.Fatal(err)
	}
	var after archiveReport
	after.load(&disk, nowMS)
	if a := after.status(nowMS); a != nil {
		t.Errorf("an archive that was ended is back: %+v", a)
	}
}
