package groupstate

import "millrace/resp"

// Facts describe a group in one stream or partition, or in all partitions together. Times are milliseconds since the Unix epoch
// on the shard's clock, and zero means never. So the facts of a group that nobody touches stay true while NowMS moves on.
type Facts struct {
	NowMS        int64 // zero: the facts are unknown
	AckTimeoutMS int64 // a duration; zero: off

	ReadMS     int64 // a consumer last asked for entries, or was created
	ReadyMS    int64 // since then, the census has seen ready entries and the same position; zero unless Ready
	ProgressMS int64 // an entry was last delivered, claimed or finished, or the group got work after it had none
	RetryMS    int64 // the first retry is due; it may lie ahead
	SpentMS    int64 // the first entry is spent that will get no dead letter; it may lie ahead
	FinishedMS int64 // the census last saw that an entry had left the pending ones
	MissedMS   int64 // a limit last took an entry that the group had not finished

	SkipsUntilMS int64 // until then, new entries land behind the position, because that is beyond the end of the stream

	// These describe the oldest pending entry.
	KeysWait          bool  // parked entries may be waiting for it
	BlockerMS         int64 // its last delivery, if KeysWait is set and it will not time out
	BlockerDeliveries int64 // zero if MAX-DELIVERIES will end them

	FilterFailedMS     int64 // the present filter last failed on an entry, other than for a missing field
	FilterWorkedMS     int64 // it last accepted or rejected one
	FilterFailed       bool  // it has failed at all, if only for a missing field
	FilterKeepsFailing bool  // it has failed several times in a row, other than for a missing field
	FilterHoldsEntry   bool  // an entry on which it has failed is still pending

	Mirrored     bool // a mirror writes the stream, so nobody may read the group
	Paused       bool
	CountsMisses bool // false in a mirror, whose groups may follow the source later than its trims
	Pending      bool // entries are pending
	Lags         bool // entries wait for their first delivery
	Ready        bool // a read would get one of those
	Overtaken    bool // the group lags, and has not moved since a trim took undelivered entries
}

// Add adds the facts of another partition to f.
func (f *Facts) Add(part Facts) {
	if f.NowMS == 0 || part.NowMS == 0 {
		*f = Facts{}
		return
	}
	f.NowMS = max(f.NowMS, part.NowMS)
	f.AckTimeoutMS = max(f.AckTimeoutMS, part.AckTimeoutMS)
	f.ReadMS = max(f.ReadMS, part.ReadMS)
	f.ProgressMS = max(f.ProgressMS, part.ProgressMS)
	f.RetryMS = earliest(f.RetryMS, part.RetryMS)
	f.SpentMS = earliest(f.SpentMS, part.SpentMS)
	f.MissedMS = max(f.MissedMS, part.MissedMS)
	f.SkipsUntilMS = max(f.SkipsUntilMS, part.SkipsUntilMS)
	f.BlockerMS = earliest(f.BlockerMS, part.BlockerMS)
	f.BlockerDeliveries = max(f.BlockerDeliveries, part.BlockerDeliveries)
	f.FilterFailedMS = max(f.FilterFailedMS, part.FilterFailedMS)
	f.FilterWorkedMS = max(f.FilterWorkedMS, part.FilterWorkedMS)
	theirs := part.flags()
	for i, flag := range f.flags() {
		*flag = *flag || *theirs[i]
	}
}

func earliest(aMS, bMS int64) int64 {
	if aMS == 0 || bMS == 0 {
		return max(aMS, bMS)
	}
	return min(aMS, bMS)
}

// In a reply, the facts are an array of integers: the flags as bits from the lowest on, and then the numbers. Parse needs
// all of these numbers, so SkipsUntilMS and MissedMS, which nodes of 1.2 do not send, travel beside them in the row of the group.
// ReadyMS, FinishedMS and Mirrored are left out, because only the census knows them.

func (f *Facts) flags() []*bool {
	return []*bool{
		&f.Paused, &f.CountsMisses, &f.Pending, &f.Lags, &f.Ready, &f.Overtaken, &f.FilterFailed, &f.FilterKeepsFailing, &f.KeysWait,
		&f.FilterHoldsEntry,
	}
}

func (f *Facts) numbers() []*int64 {
	return []*int64{
		&f.NowMS, &f.AckTimeoutMS, &f.ReadMS, &f.ProgressMS, &f.RetryMS, &f.SpentMS, &f.FilterFailedMS, &f.FilterWorkedMS,
		&f.BlockerMS, &f.BlockerDeliveries,
	}
}

// Value returns f for a reply.
func (f *Facts) Value() resp.Value {
	var bits int64
	for i, flag := range f.flags() {
		if *flag {
			bits |= 1 << i
		}
	}
	numbers := f.numbers()
	elems := append(make([]resp.Value, 0, 1+len(numbers)), resp.Int(bits))
	for _, n := range numbers {
		elems = append(elems, resp.Int(*n))
	}
	return resp.Array(elems...)
}

// Parse is the inverse of Value. It returns unknown facts for a missing value.
func Parse(v resp.Value) (f Facts) {
	numbers := f.numbers()
	if len(v.Elems) <= len(numbers) {
		return f
	}
	for i, flag := range f.flags() {
		*flag = v.Elems[0].Int&(1<<i) != 0
	}
	for i, n := range numbers {
		*n = v.Elems[1+i].Int
	}
	return f
}
