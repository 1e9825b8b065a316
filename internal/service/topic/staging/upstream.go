package staging

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	// maxQueued bounds the requests of an upstream that are not sent, and those that are not answered.
	maxQueued = 64
	// answerGrace is how long after a request's deadline the leader may take to say that it has timed out.
	answerGrace = 10 * time.Second
	idleTime    = 10 * time.Second
)

var errClosed = errors.New("the node is stopping")

// upstream implements [backend.Upstream]. One goroutine writes the requests in order, each when its group is ready, and another
// reads the answers. It has one socket for its whole life, so no request can overtake another.
type upstream struct {
	forwarder *Forwarder
	leader    int32
	ctx       context.Context // ends with the first failure, and closes the socket
	fail      context.CancelCauseFunc
	queued    chan *request
	sent      chan *request

	conn        net.Conn // set before the first request is in sent
	correlation int32    // the writer's
	// leaderStarted is the latest time at which the leader's clock can have shown 0. It is nil until the leader has said so.
	leaderStarted atomic.Pointer[time.Time]

	unfinished atomic.Int32
	finishedAt atomic.Int64 // ns since 1970
}

// request is a [backend.Forward] on its way.
type request struct {
	backend.Forward
	ctx         context.Context
	deadline    time.Time
	group       *group
	offset      int   // of its first batch in the group
	lengths     []int // of its batches
	size        int   // their sum
	memory      int64
	correlation int32
	isStaged    bool
	response    chan *kmsg.ProduceResponse
}

// Connect implements broker.Forwarder.
func (f *Forwarder) Connect(leader int32) backend.Upstream {
	u := &upstream{forwarder: f, leader: leader, queued: make(chan *request, maxQueued), sent: make(chan *request, maxQueued)}
	u.ctx, u.fail = context.WithCancelCause(f.life)
	u.finishedAt.Store(time.Now().UnixNano())
	f.spawn(u.writeRequests, u.readAnswers) // if it does not, ctx has ended and nothing is queued
	return u
}

func (u *upstream) IsIdle() bool {
	return u.unfinished.Load() == 0 && time.Since(time.Unix(0, u.finishedAt.Load())) > idleTime
}

func (u *upstream) Close() { close(u.queued) }

func (u *upstream) Send(ctx context.Context, f backend.Forward) (<-chan *kmsg.ProduceResponse, error) {
	if u.ctx.Err() != nil {
		return nil, context.Cause(u.ctx)
	}
	r := &request{Forward: f, ctx: ctx, deadline: u.forwarder.freezes.deadlineOf(f), response: make(chan *kmsg.ProduceResponse, 1)}
	if f.Unanswered {
		r.ctx = context.WithoutCancel(ctx)
	}
	var batches [][]byte
	size := 0
	for _, p := range partitionsOf(f.Request) {
		batches, r.lengths = append(batches, p.Records), append(r.lengths, len(p.Records))
		size += len(p.Records)
		p.Records = nil
	}
	wait, cancel := context.WithDeadline(ctx, r.deadline)
	defer cancel()
	r.size = size
	r.memory = u.forwarder.memory.Share(int64(size))
	if err := u.forwarder.memory.Acquire(wait, r.memory); err != nil {
		u.fail(err)
		return nil, err
	}
	r.group, r.offset = u.forwarder.gatherer.add(batches, size, f.Blocked)
	u.unfinished.Add(1)
	u.queued <- r // the writer takes every request, each within its deadline
	return r.response, nil
}

func partitionsOf(req *kmsg.ProduceRequest) (all []*kmsg.ProduceRequestTopicPartition) {
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			all = append(all, &req.Topics[i].Partitions[j])
		}
	}
	return all
}

// finish gives a request its response, or nil.
func (u *upstream) finish(r *request, resp *kmsg.ProduceResponse) {
	u.forwarder.gatherer.finish(r.group, r.size)
	u.forwarder.memory.Release(r.memory)
	u.finishedAt.Store(time.Now().UnixNano())
	u.unfinished.Add(-1)
	r.response <- resp
}

func (u *upstream) writeRequests() {
	defer close(u.sent)
	for r := range u.queued {
		if err := u.write(r); err != nil {
			u.fail(err)
			u.finish(r, nil)
			continue
		}
		u.sent <- r
	}
}

func (u *upstream) write(r *request) error {
	ctx, cancel := context.WithDeadline(r.ctx, r.deadline)
	defer cancel()
	defer context.AfterFunc(u.ctx, cancel)()
	if u.conn == nil && u.ctx.Err() == nil {
		if err := u.dial(ctx, r.deadline); err != nil {
			return err
		}
	}
	select {
	case <-r.group.ready:
	case <-ctx.Done():
	}
	// A producer that has given up sends the batches again, and this copy is not to arrive after that one.
	if err := cmp.Or(u.ctx.Err(), ctx.Err()); err != nil {
		return err
	}
	r.fillIn()
	if started := u.leaderStarted.Load(); started != nil {
		r.Request.UnknownTags.Set(kafkaext.DeadlineTag, encodeReading(r.deadline.Sub(*started)))
	}
	return u.transmit(r)
}

func (u *upstream) transmit(r *request) error {
	u.correlation++
	r.correlation = u.correlation
	frame := u.forwarder.formatter.AppendRequest(nil, r.Request, r.correlation)
	if err := u.conn.SetWriteDeadline(r.deadline); err != nil {
		return err
	}
	_, err := u.conn.Write(frame)
	return err
}

// dial also reads the leader's clock, with a request that has no batches.
func (u *upstream) dial(ctx context.Context, deadline time.Time) error {
	conn, err := u.forwarder.o.Dial(ctx, u.leader)
	if err != nil {
		return err
	}
	u.conn = conn
	context.AfterFunc(u.ctx, func() { _ = conn.Close() })
	empty := &request{deadline: deadline}
	empty.Request = &kmsg.ProduceRequest{Version: backend.FirstTaggedProduce, Acks: -1}
	empty.Request.UnknownTags.Set(kafkaext.ForwardedTag, []byte{0})
	if err := u.transmit(empty); err != nil {
		return err
	}
	_, err = u.read(empty, deadline)
	return err
}

// fillIn gives each partition its batch, or the place of it.
func (r *request) fillIn() {
	g, offset := r.group, r.offset
	r.isStaged = g.isStored
	r.Request.TimeoutMillis = int32(time.Until(r.deadline).Milliseconds())
	for i, p := range partitionsOf(r.Request) {
		if r.isStaged {
			at := place{object: g.object, size: uint64(len(g.data)), offset: uint64(offset), length: uint64(r.lengths[i])}
			p.UnknownTags.Set(kafkaext.StagedTag, at.encode())
		} else {
			p.Records = g.data[offset:][:r.lengths[i]]
		}
		offset += r.lengths[i]
	}
}

func (u *upstream) readAnswers() {
	defer u.fail(errClosed)
	for r := range u.sent {
		resp, err := u.read(r, r.deadline.Add(answerGrace))
		if err != nil && r.isStaged && u.ctx.Err() == nil {
			u.forwarder.gatherer.pause() // the leader may be unable to read the object
		}
		if err == nil && r.Unanswered {
			err = firstRefusal(resp)
		}
		if err != nil {
			u.fail(err)
			resp = nil
		}
		u.finish(r, resp)
	}
}

func (u *upstream) read(r *request, deadline time.Time) (*kmsg.ProduceResponse, error) {
	if err := cmp.Or(u.ctx.Err(), u.conn.SetReadDeadline(deadline)); err != nil {
		return nil, err
	}
	var header [9]byte // size, correlation id, and no tagged fields
	if _, err := io.ReadFull(u.conn, header[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(header[:]))) - 5
	if size < 0 || int32(binary.BigEndian.Uint32(header[4:])) != r.correlation || header[8] != 0 {
		return nil, errors.New("the reply is not the response to a forwarded request")
	}
	var body bytes.Buffer // grows only as bytes arrive
	if _, err := io.CopyN(&body, u.conn, size); err != nil {
		return nil, err
	}
	resp := &kmsg.ProduceResponse{Version: r.Request.Version}
	if err := resp.ReadFrom(body.Bytes()); err != nil {
		return nil, err
	}
	if elapsed, isValid := decodeReading(backend.Tagged(&resp.UnknownTags, kafkaext.DeadlineTag)); isValid {
		u.leaderStarted.Store(new(time.Now().Add(-elapsed)))
	}
	return resp, nil
}

func firstRefusal(resp *kmsg.ProduceResponse) error {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
		}
	}
	return nil
}
