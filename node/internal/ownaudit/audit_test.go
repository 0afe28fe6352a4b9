package ownaudit

import (
	"errors"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
)

func TestAutoReplaceIsAudited(t *testing.T) {
	refused := errors.New("refused")
	line := regexp.MustCompile(`node=12345678 user="" client="" door=settings outcome=allowed command="MILLRACE NODE REPLACE old new" result=(\w+)\n`)
	for want, attempts := range map[string][]error{
		"pending done":         {nil},
		"pending failed done":  {refused, refused, refused, nil},
		"pending unknown":      {call.ErrInDoubt, refused},
		"pending unknown done": {call.ErrInDoubt, call.ErrInDoubt, nil},
	} {
		var log strings.Builder
		a := New(slog.New(slog.NewTextHandler(&log, nil)), "1234567890")
		for _, ends := range attempts {
			err := a.Replacement(t.Context(), "old", "new", func() error {
				if log.Len() == 0 {
					t.Errorf("%s: the change comes before its line", want)
				}
				return ends
			})
			if !errors.Is(err, ends) {
				t.Errorf("%s: %v, want %v", want, err, ends)
			}
		}
		var got []string
		for _, m := range line.FindAllStringSubmatch(log.String(), -1) {
			got = append(got, m[1])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("want %s:\n%s", want, &log)
		}
	}
}

func TestAutoReplaceNeedsItsAuditLine(t *testing.T) {
	_, broken := io.Pipe()
	broken.Close()
	for log, wantsChange := range map[*slog.Logger]bool{nil: true, slog.New(slog.NewTextHandler(broken, nil)): false} {
		changed := false
		err := New(log, "1234567890").Replacement(t.Context(), "old", "new", func() error {
			changed = true
			return nil
		})
		if changed != wantsChange || (err == nil) != wantsChange {
			t.Errorf("changed: %v, want %v; %v", changed, wantsChange, err)
		}
	}
}
