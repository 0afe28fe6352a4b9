package peer

import (
	"errors"
	"fmt"

	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/call"
)

// blocks reports whether a call of kind k may stay open for as long as its BLOCK time.
func blocks(k call.Kind) bool { return k == call.Block || k == call.Wait || k == call.Follow }

// submit queues calls, all before the writer can take one of them, so that they arrive
// together. It answers those that cannot be queued. No call overtakes one of its lane for which there was no room.
func (c *conn) submit(calls []*call.Call) {
	type refused struct {
		call *call.Call
		err  error
	}
	var out []refused
	var large map[*call.Call]frameBuffer // encoded before c is locked, because to copy megabytes would keep heartbeats waiting
	for _, cl := range calls {
		if f := callFrame(cl); f.size > partSize && f.size <= maxCallPayload {
			if large == nil {
				large = map[*call.Call]frameBuffer{}
			}
			large[cl] = f.encodeAlone()
		}
	}
	c.mu.Lock()
	var full uint32 // the lane for which there was no room; zero: none
	for _, cl := range calls {
		err := call.ErrOverloaded
		if full == 0 || cl.Lane != full {
			err = c.queueCall(cl, large[cl])
		}
		if errors.Is(err, call.ErrOverloaded) {
			full = cl.Lane
		}
		if err != nil {
			out = append(out, refused{cl, err})
		}
	}
	c.mu.Unlock()
	for _, r := range out {
		r.call.Done(call.Result{Err: r.err})
	}
}

// callFrame returns the frame of a call, without a request number.
func callFrame(cl *call.Call) outFrame {
	return outFrame{typ: typeCall, shard: cl.Shard, size: callSize(cl), payload: func(b []byte) []byte { return appendCall(b, cl) }}
}

// queueCall queues one call, or returns why it cannot be queued. encoded may have its frame. The caller holds mu.
func (c *conn) queueCall(cl *call.Call, encoded frameBuffer) error {
	f := callFrame(cl)
	if f.size > maxCallPayload {
		return fmt.Errorf("%w: %d bytes", call.ErrTooLarge, f.size)
	}
	lim := &c.p.cfg.Limits
	switch {
	case c.cause != nil, c.otherLeaves:
		return call.ErrNotSent
	case c.full(callQueue), blocks(cl.Kind) && len(c.outBlocked) >= lim.Blocked, !blocks(cl.Kind) && c.outCalls >= lim.Calls:
		return call.ErrOverloaded
	case cl.Kind == call.Write && c.outWrites[cl.Shard] >= lim.Calls-c.outCalls: // a slow shard leaves room for the others
		return call.ErrOverloaded
	case cl.Kind == call.Write:
		c.outWrites[cl.Shard]++
	}
	f.request = c.pending.add(pendingRequest{call: cl, at: c.queues[callQueue].total})
	if blocks(cl.Kind) {
		c.outBlocked[cl] = f.request
	} else {
		c.outCalls++
	}
	c.sendEncoded(callQueue, f, encoded)
	return nil
}

// cancel asks the other node to withdraw a blocked call. The call is still answered
// by that node. cancel does nothing for a call that was answered or cancelled before.
func (c *conn) cancel(cl *call.Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	request, ok := c.outBlocked[cl]
	if !ok || c.cause != nil {
		return
	}
	delete(c.outBlocked, cl)
	c.outCalls++ // until it is answered it counts as a call that does not block
	c.send(callQueue, outFrame{typ: typeCancel, shard: cl.Shard, request: request})
}

// onReply answers the call that a reply belongs to. A reply to a call that is not
// open is ignored.
func (c *conn) onReply(f frame) error {
	c.mu.Lock()
	s := c.pending.get(f.request)
	if s == nil || s.call == nil {
		c.mu.Unlock()
		return nil
	}
	cl := s.call
	c.pending.remove(f.request)
	if _, ok := c.outBlocked[cl]; ok {
		delete(c.outBlocked, cl)
	} else {
		c.outCalls--
	}
	if cl.Kind == call.Write {
		c.outWrites[cl.Shard]--
	}
	c.answerLeave()
	c.mu.Unlock()
	taker, wantsBuffer := cl.Tag.(replybuf.Taker)
	if arrived := f.payload; wantsBuffer && !f.owned && len(arrived) > arenaBytes/8 {
		f.own(len(arrived))
		f.payload = append(f.payload, arrived...)
	}
	var res call.Result
	var err error
	payload := takeRunTimes(f.payload, cl)
	if f.owned {
		res, err = decodeResult(payload, nil)
	} else {
		res, err = decodeResult(payload, &c.bytes)
	}
	if err != nil {
		res = call.Result{Err: brokenCall(cl.Kind, false)}
	}
	if wantsBuffer && f.memory != nil && res.Err == nil {
		taker.Take(f.memory)
	}
	cl.Done(res)
	return err
}

// maxTogether bounds the calls that are handed over together.
const maxTogether = 256

// handOver hands the calls that have arrived together to this node's handler.
func (c *conn) handOver() {
	if len(c.arrived) > 0 {
		c.p.cfg.Handler.Submit(c.arrived...)
		clear(c.arrived)
		c.arrived = c.arrived[:0]
	}
}

// onCall takes a call from the other node. A call that does not block waits for those that
// arrive together with it, to the same shard.
func (c *conn) onCall(f frame) error {
	// A call that blocks may be kept for hours. It gets memory of its own, because in an
	// arena it would keep the memory of all its neighbours from being freed. A large call
	// does too: its neighbours would keep its words, long after it was answered.
	payload, words := f.payload, &c.words
	stays := blocks(callKind(f.payload))
	if stays || len(payload) > arenaBytes/8 {
		words = &wordArena{}
	}
	switch {
	case f.owned:
	case stays:
		payload = append(make([]byte, 0, len(payload)), payload...)
	default:
		payload = c.bytes.copy(payload)
	}
	in := &struct { // one allocation for both
		call call.Call
		tag  incomingTag
	}{call: call.Call{Shard: f.shard}}
	cl := &in.call
	if err := decodeCall(cl, payload, words); err != nil {
		return err
	}
	cl.Tag = &in.tag
	if !stays {
		in.tag.watch(cl)
	}
	request := f.request
	c.mu.Lock()
	if c.cause != nil {
		c.mu.Unlock()
		return nil
	}
	lim := &c.p.cfg.Limits
	if stays && len(c.inBlocked) >= lim.Blocked || !stays && c.inCalls >= lim.Calls {
		c.send(callQueue, replyFrame(f.shard, request, &call.Result{Err: call.ErrOverloaded}))
		c.mu.Unlock()
		return nil
	}
	if stays {
		if c.inBlocked[request] != nil {
			c.mu.Unlock()
			return fmt.Errorf("%w: request %d is open twice", ErrMalformed, request)
		}
		c.inBlocked[request] = cl
	} else {
		c.inCalls++
	}
	c.mu.Unlock()
	cl.Done = func(res call.Result) { c.answer(cl, &in.tag, request, &res) }
	if len(c.arrived) == maxTogether || len(c.arrived) > 0 && c.arrived[0].Shard != cl.Shard {
		c.handOver()
	}
	c.arrived = append(c.arrived, cl)
	if stays {
		c.handOver()
		// If the connection broke before the handler had the call, the cancellation by
		// fail found nothing to cancel.
		select {
		case <-c.done:
			c.p.cfg.Handler.Cancel(cl)
		default:
		}
	}
	return nil
}

// smallAnswer is the size in bytes up to which a reply is sent even when the queue is full. An error in
// its place would be as large, and there is at most one for each call.
const smallAnswer = 1 << 10

// fits reports whether there is room for a reply of so many bytes. A read can be repeated when there is room again. Other
// calls cannot, so their replies may fill the queue far beyond its bound, but not so far that the connection is closed.
// The caller holds mu.
func (c *conn) fits(kind call.Kind, size int) bool {
	switch {
	case size >= maxReplyPayload:
		return false
	case size <= smallAnswer, !c.full(callQueue):
		return true
	}
	return kind != call.Read && kind != call.ReadStale && c.queues[callQueue].waiting()+size <= c.p.cfg.Limits.QueueBytes+maxReplyPayload
}

// answer sends the handler's answer to the other node.
func (c *conn) answer(cl *call.Call, tag *incomingTag, request uint64, res *call.Result) {
	defer tag.releaseReply()
	f := tag.prefix(replyFrame(cl.Shard, request, res), res)
	large := tag.frameInPlace(cl, res)
	if large.memory == nil && f.size > partSize && len(res.Reply) < maxReplyPayload {
		large = f.encodeAlone() // before c is locked, because to copy up to 128 MiB would keep heartbeats waiting
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return
	}
	if blocks(cl.Kind) {
		delete(c.inBlocked, request)
	} else {
		c.inCalls--
	}
	if res.Err == nil && !c.fits(cl.Kind, len(res.Reply)) {
		// The command ran; only its reply is lost. An error is sent in its place.
		err := call.ErrOverloaded
		switch {
		case brokenCall(cl.Kind, false) == call.ErrInDoubt: //nolint:errorlint // our own value
			err = call.ErrInDoubt
		case len(res.Reply) >= maxReplyPayload:
			err = call.ErrTooLarge
		}
		f = replyFrame(cl.Shard, request, &call.Result{Err: fmt.Errorf("%w: a reply of %d bytes did not fit the connection", err, len(res.Reply))})
		large.release()
		large = frameBuffer{}
	}
	c.sendEncoded(callQueue, f, large)
}

// replyFrame returns the frame of a reply.
func replyFrame(shard uint32, request uint64, res *call.Result) outFrame {
	return outFrame{typ: typeCall | answer, shard: shard, request: request, size: replySize(res),
		payload: func(b []byte) []byte { return appendResult(b, res) }}
}

// onCancel withdraws a blocked call of the other node.
func (c *conn) onCancel(f frame) {
	c.mu.Lock()
	cl := c.inBlocked[f.request]
	c.mu.Unlock()
	if cl != nil {
		c.p.cfg.Handler.Cancel(cl)
	}
}
