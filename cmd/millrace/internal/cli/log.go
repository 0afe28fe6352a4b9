package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"millrace/internal/base/repeat"
)

// PlainLog is a slog.Handler for commands that end by themselves. It writes each record as a line like their other warnings.
type PlainLog struct {
	W     io.Writer // safe for concurrent use
	attrs []slog.Attr
}

func (PlainLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (l PlainLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return PlainLog{l.W, slices.Concat(l.attrs, attrs)}
}

func (l PlainLog) WithGroup(string) slog.Handler { return l }

func (l PlainLog) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	if r.Level >= slog.LevelWarn {
		line = "warning: " + line
	}
	var details []string
	for _, a := range slices.AppendSeq(slices.Clone(l.attrs), r.Attrs) {
		details = append(details, a.Key+": "+a.Value.Resolve().String())
	}
	if details != nil {
		line += " (" + strings.Join(details, ", ") + ")"
	}
	_, err := fmt.Fprintln(l.W, line)
	return err
}

// NewLogger returns a logger to standard error, as log-level and log-format say.
func NewLogger(level, format string) (*slog.Logger, *slog.LevelVar, error) {
	l := new(slog.LevelVar)
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, nil, UsageError("log-level: %q is not debug, info, warn or error", level)
	}
	o := &slog.HandlerOptions{Level: l, ReplaceAttr: TimeInUTC}
	if format == "auto" {
		format = "json"
		if IsTerminal(os.Stderr) {
			format = "text"
		}
	}
	switch strings.ToLower(format) {
	case "text":
		return slog.New(repeat.NewHandler(slog.NewTextHandler(os.Stderr, o))), l, nil
	case "json":
		return slog.New(repeat.NewHandler(slog.NewJSONHandler(os.Stderr, o))), l, nil
	}
	return nil, nil, UsageError("log-format: %q is not text, json or auto", format)
}

// TimeInUTC makes the lines of nodes in different zones comparable.
func TimeInUTC(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindTime {
		a.Value = slog.StringValue(a.Value.Time().UTC().Format("2006-01-02T15:04:05.000Z"))
	}
	return a
}
