package unitwarn

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/base/repeat"
	"millrace/internal/format/database"
	"millrace/internal/format/timeunit"
)

func TestWarningsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := New(slog.New(repeat.NewHandler(slog.NewTextHandler(&log, nil))))
		m, _ := timeunit.Check([]byte("delay"), []byte("30000000000"))
		for range 2 {
			for i := range 1000 {
				w.Warn(database.Number(3).Key([]byte("jobs")), m)
				w.Warn(fmt.Append(nil, i), m)
			}
			const want = "db=3 stream=jobs option=DELAY value=30000000000 read_as=347d5h20m looks_like=nanoseconds"
			if text := log.String(); strings.Count(text, want) != 1 || strings.Count(text, "\n") != maxWarnings {
				t.Fatalf("the log of one period:\n%s", text)
			}
			log.Reset()
			time.Sleep(period)
		}
	})
}
