package peer

// largeQueue holds the frames of more than partSize bytes that wait for the socket. They are sent in parts, and those of
// the send queue beside it pass them. The connection's mutex guards all of it except the bytes that cut has returned.
type largeQueue struct {
	frames []largeFrame
	off    int            // frames[0].b[:off] was handed to the socket
	sent   []byte         // the frame whose last part the latest cut has returned; the next cut releases it
	lanes  map[uint32]int // number of frames by lane, without lane 0
	// total and handed are as in sendQueue.
	total, handed uint64
}

// largeFrame is an encoded frame, head included. Each has memory of its own, so that it is encoded before the connection is
// locked, and never copied.
type largeFrame struct {
	b    []byte
	lane uint32 // of a call; see call.Call
	// after is the total of the send queue beside it when the frame was queued: the frame must not pass
	// those that were queued before.
	after uint64
}

func (q *largeQueue) waiting() int { return int(q.total - q.handed) }

func (q *largeQueue) push(f largeFrame) {
	q.frames = append(q.frames, f)
	q.total += uint64(len(f.b))
	if f.lane != 0 {
		if q.lanes == nil {
			q.lanes = make(map[uint32]int)
		}
		q.lanes[f.lane]++
	}
}

// cut takes the next part of the first frame, and nothing if there is none or if earlier frames of the send queue beside it,
// which has this number and has handed so many bytes to the socket, are still to be sent. The head of a further part replaces the last bytes of the part before, which were sent. The bytes are valid until
// the next cut.
func (q *largeQueue) cut(queue int, handed uint64) []byte {
	releaseBuffer(q.sent)
	q.sent = nil
	if len(q.frames) == 0 || q.off == 0 && q.frames[0].after > handed {
		return nil
	}
	f := q.frames[0]
	from, to := q.off, min(len(f.b), q.off+partSize)
	if from == 0 {
		to = min(len(f.b), frameSize+partSize)
	}
	q.handed += uint64(to - from)
	q.off = to
	if to == len(f.b) {
		q.off, q.sent = 0, f.b
		q.frames[0] = largeFrame{}
		q.frames = q.frames[1:]
		if n := q.lanes[f.lane]; n > 1 {
			q.lanes[f.lane] = n - 1
		} else {
			delete(q.lanes, f.lane)
		}
	}
	if from == 0 {
		return f.b[:to]
	}
	b := f.b[from-frameSize : to]
	appendHead(b[:0], typePart, uint32(queue), 0, to-from)
	return b
}
