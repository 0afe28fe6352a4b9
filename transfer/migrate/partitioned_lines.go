package migrate

import (
	"cmp"
	"errors"
	"fmt"

	"millrace/admin"
	"millrace/internal/format/partition"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// In JSON lines, a partitioned stream begins like an ordinary one without entries, whose first line has the layout. Each partition
// follows like a stream of its own. All lines have the key of the stream, so that --match and grep take all of them or none:
//
//	stream      by, salts, earlier, watermark
//	group, retry, retention                      those that a new partition gets
//	partition   number 0, cuts
//	entry, group, consumer, pending, …
//	partition   number 1, cuts
//
// The first line of a converted stream also has its cut. Its origin follows the partitions, with the number 256.

func (j *lineWriter) writePartitioned(root *rdb.Key, p *protocol.Partitioning) error {
	j.key = admin.Text(root.Name)
	head := headOf(root.Stream)
	head["by"], head["salts"], head["watermark"] = admin.Text(p.Layout.Field), p.Layout.Salts, p.Watermark.String()
	if len(p.Layout.Earlier) > 0 {
		head["earlier"] = p.Layout.Earlier
	}
	if o := p.Layout.Origin; o != nil {
		head["cut"], head["tickets"] = streamid.ID{MS: o.CutMS, Seq: o.CutSeq}.String(), o.Tickets
	}
	j.line("stream", head)
	j.streamParts(root, nil)
	for i, part := range p.Partitions {
		head = headOf(part.Stream)
		head["number"] = numberOf(&p.Layout, i)
		var cuts []string
		for _, cut := range part.Cuts {
			cuts = append(cuts, cut.String())
			head["cuts"] = cuts
		}
		j.line("partition", head)
		j.streamParts(part.Key, part.Waiting)
	}
	return j.err
}

// partitioningOf returns the state in the first line of a partitioned stream.
func partitioningOf(r *record) *protocol.Partitioning {
	l := partition.Layout{Name: r.Key, Field: r.By, Salts: r.Salts, Earlier: r.Earlier}
	if r.Cut != nil {
		l.Origin = &partition.Origin{Salt: partition.OriginSalt(r.Key), CutMS: r.Cut.MS, CutSeq: r.Cut.Seq, Tickets: r.Tickets}
	}
	return &protocol.Partitioning{Layout: l, Watermark: streamid.ID(r.Watermark)}
}

// numberOf returns the number in the name of holder i of l.
func numberOf(l *partition.Layout, i int) int {
	if i == l.Len() {
		return partition.OriginNumber
	}
	return i
}

// belongsTo reports whether holder i of l can have the entry with an ID.
func belongsTo(l *partition.Layout, i int, id *lineID) bool {
	if l.HasOrigin() && l.Origin.Covers(id.MS, id.Seq) {
		return i == l.Len()
	}
	return partition.OfSeq(id.Seq) == numberOf(l, i) && id.Seq < partition.MaxSeq
}

// readPartitioned takes a further line of a partitioned stream.
func (k *fileKey) readPartitioned(r *record) error {
	p, number := k.partitioning, len(k.partitions)-1
	switch ofRoot := r.Type == "group" || r.Type == "retry" || r.Type == "retention" || r.Type == "idempotency"; {
	case r.Type == "partition":
		return k.beginPartition(r)
	case number < 0 && ofRoot:
		return k.readStream(r)
	case number < 0 || r.Type == "retention":
		return fmt.Errorf("a line of the type %s is on the wrong side of the first partition of its stream", r.Type)
	case r.Type == "entry" && !belongsTo(&p.Layout, number, r.ID):
		return fmt.Errorf("the entry %v is not of partition %d", streamid.ID(*r.ID), numberOf(&p.Layout, number))
	case r.Type == "group" && r.Waits:
		p.Partitions[number].Waiting = append(p.Partitions[number].Waiting, string(r.Group))
	}
	k.partitions[number].last = k.last
	return k.partitions[number].readStream(r)
}

// beginPartition takes the first line of a partition. Its entries always stay in the file, because a stream may have many partitions.
func (k *fileKey) beginPartition(r *record) error {
	p := k.partitioning
	if i := len(k.partitions); r.Number != numberOf(&p.Layout, i) || i >= p.Layout.Holders() || p.Layout.Len() > partition.Max && i >= partition.Max {
		return fmt.Errorf("partition %d follows %d of the %d partitions of line %d", r.Number, len(k.partitions), p.Layout.Len(), k.first)
	}
	own := &fileKey{Key: &rdb.Key{Name: k.Name}, typ: k.typ, file: k.file, first: k.last, last: k.last, large: true}
	part := protocol.Partition{Key: own.Key}
	for _, cut := range r.Cuts {
		part.Cuts = append(part.Cuts, streamid.ID(cut))
	}
	k.partitions, p.Partitions = append(k.partitions, own), append(p.Partitions, part)
	return own.readStream(r)
}

// finishPartitioned completes the partitions of k, and checks them against each other.
func (k *fileKey) finishPartitioned() error {
	for _, part := range k.partitions {
		if err := k.typ.finish(part); err != nil {
			return err
		}
	}
	k.shareIDMPLimits()
	err := k.partitioning.Check(k.Stream)
	if k.ExpireAtMS != 0 || k.Stream.Fence != 0 {
		err = errors.New("it cannot have a deadline or a fence")
	}
	if err != nil {
		return fmt.Errorf("line %d: the partitioned stream %v: %w", k.first, admin.Text(k.Name), err)
	}
	return nil
}

// shareIDMPLimits gives the root the limits of idempotent IDs, which an export states where there are any IDs. All partitions have the same.
func (k *fileKey) shareIDMPLimits() {
	for _, part := range k.partitions {
		if m := part.Stream.IDMP; m != nil && k.Stream.IDMP == nil {
			k.Stream.IDMP = &rdb.IDMP{Seconds: m.Seconds, MaxSize: m.MaxSize}
		}
	}
}

// comparePartitioned returns a mismatch unless the target has the layout of k, and the same stream in each partition.
func (im *Import) comparePartitioned(k *fileKey) error {
	about, err := im.target.do("XPART", "INFO", string(k.Name))
	if err != nil && !admin.Refused(err, "ERR not a partitioned stream") {
		return err
	}
	rows := admin.Field(about, "partitions").Elems
	if origin := admin.Field(about, "origin"); !origin.IsNull() {
		rows = append(rows, origin)
	}
	if field(about, "field") != string(k.partitioning.Layout.Field) || len(rows) != len(k.partitions) {
		return mismatch("its partitions are")
	}
	for i, part := range k.partitions {
		s := *part.Stream
		s.Policy, s.Compact = k.Stream.Policy, k.Stream.Compact
		direct := &fileKey{Key: &rdb.Key{Name: admin.Field(rows[i], "name").Str, Stream: &s, Chunks: part.Chunks}}
		err := im.compareGroups(string(direct.Name), &s)
		if err == nil {
			err = cmp.Or(im.compareEntries(direct.Key), im.compareOptions(direct))
		}
		if k.readErr = part.readErr; err != nil || k.readErr != nil {
			return err
		}
	}
	return nil
}
