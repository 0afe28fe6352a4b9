package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
)

// plainLog is a slog.Handler for commands that end by themselves. It writes each record as a line like their other warnings.
type plainLog struct {
	w     io.Writer // safe for concurrent use
	attrs []slog.Attr
}

func (plainLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (l plainLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return plainLog{l.w, slices.Concat(l.attrs, attrs)}
}

func (l plainLog) WithGroup(string) slog.Handler { return l }

func (l plainLog) Handle(_ context.Context, r slog.Record) error {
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
	_, err := fmt.Fprintln(l.w, line)
	return err
}
