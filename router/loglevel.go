package router

import (
	"log/slog"
	"slices"
	"strings"
)

// logLevelWords are Redis's words for logLevels. Even "nothing" logs errors, because the reason for an exit is one.
var (
	logLevelWords = []string{"debug", "verbose", "notice", "warning", "nothing"}
	logLevels     = []slog.Level{slog.LevelDebug, slog.LevelDebug + 1, slog.LevelInfo, slog.LevelWarn, slog.LevelError}
)

func showLogLevel(r *Router) string {
	i, _ := slices.BinarySearch(logLevels, min(r.settings.logLevel.Level(), slog.LevelError))
	return logLevelWords[i]
}

func parseLogLevel(value string) (change, string) {
	i := slices.Index(logLevelWords, strings.ToLower(value))
	if i < 0 {
		return nil, "argument(s) must be one of the following: " + strings.Join(logLevelWords, ", ")
	}
	return func(s *settings) { s.logLevel.Set(logLevels[i]) }, ""
}
