package tablefile

import (
	"bytes"
	"context"
	"io"
	"time"
)

const (
	sampleBytes = 4 << 20
	sampleTime  = time.Second // from the first complete line
	linger      = 50 * time.Millisecond
)

// pipe reads a blocking source so that waiting can be cancelled and used to deliver pending rows. A read from standard input
// cannot be interrupted, so the goroutine ends only when that read returns.
type pipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	chunks chan chunk
	ticker *time.Ticker
	chunk
	flush func() error // called every linger while Read is used
}

type chunk struct {
	data []byte
	err  error
}

func newPipe(ctx context.Context, r io.Reader) *pipe {
	p := &pipe{chunks: make(chan chunk, 4), ticker: time.NewTicker(linger), flush: func() error { return nil }}
	p.ctx, p.cancel = context.WithCancel(ctx)
	go func() {
		buffer := make([]byte, 64<<10)
		for err := error(nil); err == nil; {
			var n int
			n, err = r.Read(buffer)
			select {
			case p.chunks <- chunk{bytes.Clone(buffer[:n]), err}:
			case <-p.ctx.Done():
				return
			}
		}
	}()
	return p
}

// sample consumes the beginning of the pipe. It returns io.EOF if that is all.
func (p *pipe) sample() (head []byte, err error) {
	var timeout <-chan time.Time
	for len(head) < sampleBytes && err == nil {
		select {
		case c := <-p.chunks:
			head, err = append(head, c.data...), c.err
			if timeout == nil && bytes.ContainsAny(c.data, "\r\n") {
				timeout = time.After(sampleTime)
			}
		case <-timeout:
			return head, nil
		case <-p.ctx.Done():
			err = p.ctx.Err()
		}
	}
	return head, err
}

func (p *pipe) Read(into []byte) (int, error) {
	for len(p.data) == 0 {
		if p.err != nil {
			return 0, p.err
		}
		select {
		case p.chunk = <-p.chunks:
		case <-p.ticker.C:
			p.err = p.flush()
		case <-p.ctx.Done():
			p.err = p.ctx.Err()
		}
	}
	n := copy(into, p.data)
	p.data = p.data[n:]
	return n, nil
}

func (p *pipe) close() error {
	p.cancel()
	p.ticker.Stop()
	return nil
}
