package stream

import (
	"millrace/command"
	"millrace/internal/state"
	"millrace/internal/state/generic"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/pop"
	"millrace/internal/state/script"
	"millrace/internal/state/streams"
	"millrace/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// The names of this file were released, although only the router, mirrors and the import use them. Their
// documentation is in internal/state.

// Deprecated: these serve only the packages of Millrace.
const (
	FeedVersion   = streams.FeedVersion
	FilterUnits   = streams.FilterUnits
	MaxPageRows   = streams.MaxPageRows
	MaxRangeBytes = streams.MaxRangeBytes
	MaxReadBytes  = streams.MaxReadBytes
	MaxReceipts   = pop.MaxConfirmations
	MaxSlotStep   = generic.MaxSlotStep
	MaxTickets    = streams.MaxTickets
	RetakeBytes   = streams.RetakeBytes
	RetakeIDs     = streams.RetakeIDs
	RoomEnough    = script.RoomEnough
	RoomLow       = script.RoomLow
	RoomScarce    = script.RoomScarce
	SurveyClaim   = streams.SurveyClaim
	SurveyHistory = streams.SurveyHistory
	SurveyJustID  = streams.SurveyJustID
	SurveyPassed  = streams.SurveyPassed
)

// Deprecated: these serve only the packages of Millrace.
var (
	ErrMergedTooLarge = streams.ErrMergedTooLarge
	ErrNoScript       = script.ErrNoScript
)

// Deprecated: these serve only the packages of Millrace.
type (
	AutoClaim      = streams.AutoClaim
	FeedCounts     = streams.FeedCounts
	FeedEntries    = streams.FeedEntries
	FeedEntry      = streams.FeedEntry
	FeedGroup      = streams.FeedGroup
	FeedHead       = streams.FeedHead
	FeedHeads      = streams.FeedHeads
	FeedOptions    = streams.FeedOptions
	FeedPart       = streams.FeedPart
	Options        = streams.Options
	Page           = streams.Page
	PageQuery      = streams.PageQuery
	PageRow        = streams.PageRow
	PageSpan       = streams.PageSpan
	PendingQuery   = streams.PendingQuery
	Pop            = pop.Args
	Receipt        = pop.Confirmation
	Retry          = streams.Retry
	Room           = script.Room
	SchedListArgs  = streams.SchedListArgs
	Schedule       = streams.Schedule
	ScriptContext  = script.Context
	StreamInfoArgs = streams.StreamInfoArgs
	Ticket         = pop.LeaseID
	Turn           = streams.Turn
)

// Deprecated: it serves only the packages of Millrace.
func AutoIID(words [][]byte) []byte { return streams.AutoIID(words) }

// Deprecated: it serves only the packages of Millrace.
func CheckWrittenPolicies(text string) error { return streams.CheckWrittenPolicies(text) }

// Deprecated: it serves only the packages of Millrace.
func CursorSlot(cursor uint64) uint16 { return streams.CursorSlot(cursor) }

// Deprecated: it serves only the packages of Millrace.
func DecodePage(meta, data []byte) (p Page, ok bool) { return streams.DecodePage(meta, data) }

// Deprecated: it serves only the packages of Millrace.
func EntryOf(argv [][]byte) (entry [][]byte, idempotent bool) { return streams.EntryOf(argv) }

// Deprecated: it serves only the packages of Millrace.
func FenceAbove(fence, floor uint64) uint64 { return streams.FenceAbove(fence, floor) }

// Deprecated: it serves only the packages of Millrace.
func FenceFloor(nowMS int64) uint64 { return streams.FenceFloor(nowMS) }

// Deprecated: it serves only the packages of Millrace.
func MaySpanSlots(c *command.Command, argv [][]byte) bool { return state.MaySpanSlots(c, argv) }

// Deprecated: it serves only the packages of Millrace.
func OptionsNeedTier(options [][]byte) bool { return streams.OptionsNeedTier(options) }

// Deprecated: it serves only the packages of Millrace.
func ParseAutoClaim(argv [][]byte) (AutoClaim, *resp.Value) { return streams.ParseAutoClaim(argv) }

// Deprecated: it serves only the packages of Millrace.
func ParseEntryID(word []byte) (ID, bool) { return streams.ParseEntryID(word) }

// Deprecated: it serves only the packages of Millrace.
func ParsePending(argv [][]byte) (PendingQuery, *resp.Value) { return streams.ParsePending(argv) }

// Deprecated: it serves only the packages of Millrace.
func ParsePop(argv [][]byte) (p Pop, refusal *resp.Value) { return pop.Parse(argv) }

// Deprecated: it serves only the packages of Millrace.
func ParseRange(argv [][]byte, reverse bool) (start, end ID, count int64, refusal *resp.Value) {
	return streams.ParseRange(argv, reverse)
}

// Deprecated: it serves only the packages of Millrace.
func ParseReadID(word []byte) (ID, *resp.Value) { return streams.ParseReadID(word) }

// Deprecated: it serves only the packages of Millrace.
func ParseReplay(argv [][]byte) (ids []ID, readd bool, refusal *resp.Value) {
	return streams.ParseReplay(argv)
}

// Deprecated: it serves only the packages of Millrace.
func ParseSchedList(argv [][]byte) (SchedListArgs, *resp.Value) { return streams.ParseSchedList(argv) }

// Deprecated: it serves only the packages of Millrace.
func ParseStreamInfo(argv [][]byte) (a StreamInfoArgs, refusal *resp.Value) {
	return streams.ParseStreamInfo(argv)
}

// Deprecated: it serves only the packages of Millrace.
func ParseTicket(word []byte) (ID, bool) { return streams.ParseTicket(word) }

// Deprecated: it serves only the packages of Millrace.
func PoliciesNeedTier(text string) bool { return streams.PoliciesNeedTier(text) }

// Deprecated: it serves only the packages of Millrace.
func Project(entry resp.Value, names [][]byte) resp.Value { return streams.Project(entry, names) }

// Deprecated: it serves only the packages of Millrace.
func Publishes(c *command.Command) bool { return generic.Publishes(c) }

// Deprecated: it serves only the packages of Millrace.
func ReadIDRefusal(id []byte, group bool) *resp.Value { return streams.ReadIDRefusal(id, group) }

// Deprecated: it serves only the packages of Millrace.
func ReadTaken(reply resp.Value) (entries, bytes int64) { return streams.ReadTaken(reply) }

// Deprecated: it serves only the packages of Millrace.
func ReadsNew(word []byte) bool { return streams.ReadsNew(word) }

// Deprecated: it serves only the packages of Millrace.
func Refuses(argv [][]byte) *resp.Value { return state.Refuses(argv) }

// Deprecated: it serves only the packages of Millrace.
func RetentionOf(s *rdb.Stream) Options { return streams.RetentionOf(s) }

// Deprecated: it serves only the packages of Millrace.
func RetryOf(g *rdb.Group) Retry { return streams.RetryOf(g) }

// Deprecated: it serves only the packages of Millrace.
func RootRedirects(argv [][]byte, at int) bool { return state.RootRedirects(argv, at) }

// Deprecated: it serves only the packages of Millrace.
func RunsScript(words [][]byte) bool { return script.IsEval(words) }

// Deprecated: it serves only the packages of Millrace.
func ScanSlot(cursor []byte) (slot uint16, ok bool) { return generic.ScanSlot(cursor) }

// Deprecated: it serves only the packages of Millrace.
func ScanStart(slot uint16) []byte { return generic.ScanStart(slot) }

// Deprecated: it serves only the packages of Millrace.
func ScheduleOf(record []byte) (Schedule, error) { return streams.ScheduleOf(record) }

// Deprecated: it serves only the packages of Millrace.
func ScriptKeys(argv [][]byte) (int, *resp.Value) { return script.KeyCount(argv) }

// Deprecated: it serves only the packages of Millrace.
func SetRetention(s *rdb.Stream, o Options) error { return streams.SetRetention(s, o) }

// Deprecated: it serves only the packages of Millrace.
func SetRetry(key []byte, g *rdb.Group, r Retry) error { return streams.SetRetry(key, g, r) }

// Deprecated: it serves only the packages of Millrace.
func SettingNames() []string { return state.SettingNames() }

// Deprecated: it serves only the packages of Millrace.
func SlotCursor(slot uint16) uint64 { return streams.SlotCursor(slot) }

// Deprecated: it serves only the packages of Millrace.
func TagPrefix(prefix string) string { return streams.TagPrefix(prefix) }

// Deprecated: it serves only the packages of Millrace.
func TakeOver(b kv.Batch, first, last uint16, nowMS int64, active uint8) error {
	return state.TakeOver(b, first, last, nowMS, active)
}

// Deprecated: it serves only the packages of Millrace.
func UnwrapPop(encoded []byte) (reply []byte, receipt Receipt) { return pop.Unwrap(encoded) }

// Deprecated: it serves only the packages of Millrace.
func WithReceivers(c *command.Command, argv [][]byte, receivers int) [][]byte {
	return generic.WithReceivers(c, argv, receivers)
}

// Deprecated: it serves only the packages of Millrace.
func WithRoom(cmds [][][]byte, room Room) [][][]byte { return script.WithRoom(cmds, room) }

// Deprecated: it serves only the packages of Millrace.
func WithoutSpace(due [][]byte) [][]byte { return state.WithoutSpace(due) }

// Deprecated: it serves only the packages of Millrace.
func WrapPop(t Ticket, argv [][]byte) [][]byte { return pop.Wrap(t, argv) }

// Type is the number of a data type.
//
// Deprecated: only [Head] uses it.
type Type byte

// The data types. Their numbers are stored.
const (
	TypeStream = Type(keyspace.TypeStream)
	TypeString = Type(keyspace.TypeString)
	TypeHash   = Type(keyspace.TypeHash)
	TypeZSet   = Type(keyspace.TypeZSet)
	TypeList   = Type(keyspace.TypeList)
	TypeSet    = Type(keyspace.TypeSet)
)

// String returns the name that TYPE answers.
func (t Type) String() string { return state.TypeName(keyspace.Type(t)) }

// Head has the released fields of the metadata of a key.
//
// Deprecated: no function takes or returns one.
type Head struct {
	Name []byte
	Type Type

	ExpireAtMS, AgendaMS                        int64
	Modified, Number, Length, Added             uint64
	GroupCount, NextGID, Pending, Chunks, Fence uint64
	Last, MaxDeleted, First, LastEntry          ID

	Tail     chunk
	IDMP     idmpHead
	Origin   Origin
	Elements elementsHead
}

type chunk struct {
	First, Last                ID
	Total, Live, Bytes, Fields uint64
}

type idmpHead struct {
	Seconds, MaxSize, PIDs, IIDs, Added, Duplicates, NextSeq, OldestSeq uint64
	NewestMS                                                            uint64
}

type elementsHead struct {
	Large           bool
	Least, Greatest []byte
	Loose, Integers uint64
}
