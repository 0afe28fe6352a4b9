package shard

import (
	"errors"
	"millrace/internal/base/replybuf"

	"millrace/internal/format/cold"
	"millrace/internal/format/growth"
	"millrace/internal/format/intent"
	"millrace/internal/format/stall"
	"millrace/internal/kv"
)

// Defaults gives the neutral answers of a [Machine] that has no budgets, timers, blocking commands, cold entries or intents,
// and cannot be split. A type that embeds it needs only Apply, Flush, Committed, Reset, Touched and ReadWithin.
type Defaults struct{}

// SetLevel ignores the level.
func (Defaults) SetLevel(uint8) {}

// BeginRecord does nothing.
func (Defaults) BeginRecord() {}

// ExpectReply does nothing, so every replica makes whole replies.
func (Defaults) ExpectReply(bool, *replybuf.Builder) {}

// EndRecord writes nothing.
func (Defaults) EndRecord(kv.Batch) error { return nil }

// Published returns no messages.
func (Defaults) Published() []byte { return nil }

// Marked returns no mark.
func (Defaults) Marked() (token, bytesPerSecond uint64) { return 0, 0 }

// CacheBytes returns zero, so that no write is deferred.
func (Defaults) CacheBytes() int { return 0 }

// Spent counts no work.
func (Defaults) Spent() int { return 0 }

// MayBeLong returns false.
func (Defaults) MayBeLong([][]byte) bool { return false }

// Identify takes every call for a short one.
func (Defaults) Identify([][][]byte) stall.Call { return stall.Call{Kind: stall.Short} }

// SetTrial does nothing.
func (Defaults) SetTrial(bool) {}

// Overspent returns false.
func (Defaults) Overspent() bool { return false }

// OwnMemoryHalvings returns zero.
func (Defaults) OwnMemoryHalvings() uint8 { return 0 }

// SetMemoryHalvings does nothing.
func (Defaults) SetMemoryHalvings(uint8) {}

// OwnGrowthLimit returns no limit.
func (Defaults) OwnGrowthLimit([][][]byte) growth.Limit { return growth.Limit{} }

// LimitGrowth does nothing.
func (Defaults) LimitGrowth(growth.Limit) {}

// Growth reports no growth.
func (Defaults) Growth() growth.Report { return growth.Report{} }

// ClockJumped does nothing.
func (Defaults) ClockJumped(kv.Batch, int64) error { return nil }

// ClockStepped does nothing.
func (Defaults) ClockStepped(_ kv.Batch, _, _ int64) error { return nil }

// MayResetTime returns false.
func (Defaults) MayResetTime() bool { return false }

// ResetTime leaves the time as it is.
func (Defaults) ResetTime(_ kv.Batch, _, _ int64) (done bool, err error) { return false, nil }

// Cause returns no cause.
func (Defaults) Cause([][]byte) (ms int64) { return 0 }

// RaiseCutTime does nothing.
func (Defaults) RaiseCutTime(kv.Batch, int64) error { return nil }

// CutTime returns zero.
func (Defaults) CutTime(kv.Reader) (ms int64, err error) { return 0, nil }

// Due returns no command.
func (Defaults) Due(kv.Reader, int64) (argv [][]byte, againMS int64, err error) { return nil, 0, nil }

// Next says that no command will be due.
func (Defaults) Next() int64 { return 0 }

// Overdue returns no command.
func (Defaults) Overdue(kv.Reader, int64) (argv [][]byte, againMS int64, err error) {
	return nil, 0, nil
}

// Shorten returns the command itself.
func (Defaults) Shorten(argv [][]byte) [][]byte { return argv }

// Block returns nil, so that a blocking call is refused.
func (Defaults) Block([][]byte) Blocked { return nil }

// Adds returns no key.
func (Defaults) Adds([][]byte) []byte { return nil }

// Stock returns zero.
func (Defaults) Stock(kv.Reader, int64, []byte, string) (int, error) { return 0, nil }

// Missed returns no blocks.
func (Defaults) Missed() *cold.Miss { return nil }

// Wishes returns no blocks.
func (Defaults) Wishes() []cold.Ref { return nil }

// MaySplit returns false.
func (Defaults) MaySplit(uint16) bool { return false }

// Split fails, because MaySplit allows no split.
func (Defaults) Split(kv.Batch, uint16) error { return errors.ErrUnsupported }

// OpenIntents counts no intents.
func (Defaults) OpenIntents(kv.Reader) (open int, oldestMS int64, err error) { return 0, 0, nil }

// HasReceipts returns false.
func (Defaults) HasReceipts(kv.Reader) (bool, error) { return false, nil }

// FirstIntents returns no intents.
func (Defaults) FirstIntents(kv.Reader) ([]intent.ID, error) { return nil, nil }

// Key returns no key.
func (Defaults) Key([][]byte) []byte { return nil }

// SetProposed does nothing.
func (Defaults) SetProposed(bool) {}

// Sampled does nothing.
func (Defaults) Sampled([][][]byte, int) {}

// IsAck returns false.
func (Defaults) IsAck([][]byte) bool { return false }

// IsPending returns false.
func (Defaults) IsPending([]byte) bool { return false }

// IgnoreBudget does nothing.
func (Defaults) IgnoreBudget(bool) {}
