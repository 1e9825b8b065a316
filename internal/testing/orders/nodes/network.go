package nodes

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// lingerTime keeps a connection open for a request that arrives after its sender has gone.
const lingerTime = time.Second

type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// link is the caller's end of a connection to a node. The caller writes each request whole, and reads its answer before the next.
type link struct {
	net.Conn
	cluster *cluster
	to      *process
	open    context.Context // ends when the caller closes the connection
	close   context.CancelFunc

	from    *process // nil for a client, and before the first request
	key     kmsg.Key // of the last request
	version int16
	unread  bytes.Reader
	// isDirect is set for a mirror's client of this cluster, which sends several requests at once. They have no faults.
	isDirect atomic.Bool

	mu       sync.Mutex
	inFlight int // requests that were written and have not arrived
}

// route is a direction between two nodes.
type route struct {
	from, to int32
	isAnswer bool
}

// connect replaces the dialer of all nodes.
func (c *cluster) connect(ctx context.Context, _, address string) (net.Conn, error) {
	if address == sourceAddress {
		return c.connectToSource(ctx)
	}
	i := slices.IndexFunc(c.machines, func(m *machine) bool { return m.addr == address })
	if i < 0 {
		return nil, syscall.ECONNREFUSED
	}
	l, err := c.newLink(ctx, c.machines[i])
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (c *cluster) newLink(ctx context.Context, m *machine) (*link, error) {
	to := locked(c, func() *process { return m.process })
	if to == nil {
		return nil, syscall.ECONNREFUSED
	}
	conn, err := c.dial(ctx, "tcp", m.addr)
	if err != nil {
		return nil, err
	}
	l := &link{Conn: conn, cluster: c, to: to}
	l.open, l.close = context.WithCancel(c.life)
	context.AfterFunc(to.life, l.disconnect)
	return l, nil
}

func (l *link) disconnect() {
	_ = l.Conn.Close() // it never fails
}

// Close lets a request that is on its way arrive.
func (l *link) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.close()
	if l.inFlight == 0 {
		l.disconnect()
	}
	return nil
}

func (l *link) Write(frame []byte) (int, error) {
	body, err := l.readHeader(frame)
	if err != nil {
		return 0, err
	}
	if l.isDirect.Load() {
		return l.Conn.Write(frame)
	}
	frame = bytes.Clone(frame)
	l.mu.Lock()
	l.inFlight++
	l.mu.Unlock()
	r := l.describeRequest(body)
	key := l.key
	r.Apply = func() { go l.deliver(key, frame) }
	r.IsMoot = func() bool { return l.to.life.Err() != nil }
	return len(frame), l.pass(r)
}

// readHeader notes a request's kind and sender, and returns what follows its client id.
func (l *link) readHeader(frame []byte) (body []byte, err error) {
	const clientIDAt = 14
	l.key = kmsg.Key(binary.BigEndian.Uint16(frame[4:]))
	l.version = int16(binary.BigEndian.Uint16(frame[6:]))
	end := clientIDAt + int(binary.BigEndian.Uint16(frame[clientIDAt-2:]))
	number, isNode := strings.CutPrefix(string(frame[clientIDAt:end]), auth.NodeClientID)
	if number == "mirror" {
		l.isDirect.Store(true)
	} else if isNode && l.from == nil {
		id, _ := strconv.Atoi(number) // nodes write it
		l.from = locked(l.cluster, func() *process { return l.cluster.machine(int32(id)).process })
		if l.from == nil {
			return nil, net.ErrClosed
		}
		context.AfterFunc(l.from.life, func() { _ = l.Close() })
		if l.key == kmsg.Fetch {
			l.cluster.update(func() { l.from.fetchLinks = append(l.from.fetchLinks, l) })
		}
	}
	if l.open.Err() != nil || (l.from != nil && l.from.life.Err() != nil) {
		return nil, net.ErrClosed
	}
	return frame[end:], nil
}

func (l *link) deliver(key kmsg.Key, frame []byte) {
	// The guarantees assume that no EndTxn arrives after its producer has repeated it.
	isLateEnd := key == kmsg.EndTxn && l.open.Err() != nil
	if !isLateEnd && l.awaitRoute(l.to.life) {
		_, _ = l.Conn.Write(frame) // the caller's read fails too
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight--
	if l.open.Err() != nil {
		time.AfterFunc(lingerTime, l.disconnect)
	}
}

func (l *link) Read(p []byte) (int, error) {
	if l.isDirect.Load() {
		return l.Conn.Read(p)
	}
	if l.unread.Len() > 0 {
		return l.unread.Read(p)
	}
	frame, err := l.readFrame()
	if err == nil {
		err = l.pass(l.describeAnswer(frame))
	}
	if err != nil {
		return 0, err
	}
	if !l.awaitRoute(l.open) {
		return 0, net.ErrClosed
	}
	l.unread.Reset(frame)
	return l.unread.Read(p)
}

func (l *link) readFrame() ([]byte, error) {
	// The connection may stay open for a request that is on its way, but the caller must not wait for its answer.
	defer context.AfterFunc(l.open, func() { _ = l.SetReadDeadline(time.Now()) })()
	frame, err := readFrame(l.Conn)
	if err == nil && l.to.life.Err() != nil {
		return nil, io.EOF
	}
	return frame, err
}

func readFrame(conn net.Conn) ([]byte, error) {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	_, err := io.ReadFull(conn, frame[4:])
	return frame, err
}

// awaitRoute waits while either of two nodes is cut off. Clients reach all nodes.
func (l *link) awaitRoute(ctx context.Context) bool {
	return l.from == nil || l.cluster.await(ctx, func() bool { return l.from.machine.cutOffs+l.to.machine.cutOffs == 0 })
}

// pass lets the schedule decide about a message, unless that can have no faults.
func (l *link) pass(r orders.Request) error {
	switch {
	case len(r.Kinds) == 0:
		if r.Apply != nil {
			r.Apply()
		}
		return nil
	case l.from == nil:
		r.Process = "client"
		return l.cluster.call(l.open, r)
	}
	return l.from.call(l.open, r)
}

// describeRequest returns a request without kinds if it is to have no faults.
func (l *link) describeRequest(body []byte) orders.Request {
	r := orders.Request{Operation: fmt.Sprintf("%s-to-%d", l.key.Name(), l.to.machine.id)}
	switch {
	case l.key == kmsg.Fetch && l.from != nil:
		fetch := kmsg.FetchRequest{Version: l.version}
		if err := fetch.ReadFrom(body[1:]); err != nil { // after the header's tags
			l.cluster.failf("a fetch cannot be decoded: %v", err)
		}
		var positions []string
		for _, t := range fetch.Topics {
			p := t.Partitions[0]
			positions = append(positions, fmt.Sprintf("[epoch %d, log %d to %d in epoch %d]", p.CurrentLeaderEpoch, p.LogStartOffset, p.FetchOffset, p.LastFetchedEpoch))
		}
		l.addFetchFaults(&r, positions, false)
	case l.isOfTransaction():
		r.Kinds = []orders.Kind{orders.Delay, orders.LateEffect}
	}
	return r
}

func (l *link) describeAnswer(frame []byte) orders.Request {
	const bodyAt = 9 // after the size, the correlation id and the header's tags
	r := orders.Request{Operation: fmt.Sprintf("%s-answer-of-%d", l.key.Name(), l.to.machine.id)}
	switch {
	case l.key == kmsg.Fetch && l.from != nil:
		answer := kmsg.FetchResponse{Version: l.version}
		if err := answer.ReadFrom(frame[bodyAt:]); err != nil {
			l.cluster.failf("the answer to a fetch cannot be decoded: %v", err)
		}
		var parts []string
		for _, t := range answer.Topics {
			if p := t.Partitions[0]; p.ErrorCode == 0 || p.LogStartOffset >= 0 {
				parts = append(parts, fmt.Sprintf("[%d bytes, committed %d to %d, epoch %d ends at %d, error %d]",
					len(p.RecordBatches), p.LogStartOffset, p.HighWatermark, p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset, p.ErrorCode))
			}
		}
		l.addFetchFaults(&r, parts, true)
	case l.isOfTransaction():
		r.Kinds = []orders.Kind{orders.Delay, orders.Fail}
	}
	return r
}

// addFetchFaults leaves out the messages that name no partition, or repeat the last one.
func (l *link) addFetchFaults(r *orders.Request, partitions []string, isAnswer bool) {
	if len(partitions) == 0 {
		return
	}
	slices.Sort(partitions)
	r.Detail = strings.Join(partitions, " ")
	way := route{from: l.from.machine.id, to: l.to.machine.id, isAnswer: isAnswer}
	l.cluster.mu.Lock()
	defer l.cluster.mu.Unlock()
	if l.cluster.lastMessages[way] != r.Detail {
		l.cluster.lastMessages[way] = r.Detail
		r.Kinds = []orders.Kind{orders.Delay}
	}
}

func (l *link) isOfTransaction() bool {
	if l.from == nil {
		return l.key == kmsg.EndTxn
	}
	return l.key == kmsg.WriteTxnMarkers || l.key == kmsg.AddPartitionsToTxn
}
