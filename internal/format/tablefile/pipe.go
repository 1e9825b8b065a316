package tablefile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	sampleBytes = 4 << 20
	sampleTime  = time.Second // from the first complete line
	linger      = 50 * time.Millisecond
)

// A pipe that delivers steadily is probably a file, and is read to its end, so that a bad value stores nothing. One that trickles, as
// from tail -f, or that does not end, is stored as it arrives.
const (
	steadyBytes  = 256 << 10 // in each sampleTime
	maxSpoolTime = time.Minute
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

// copyWhileSteady consumes the pipe until it slows down, or for maxSpoolTime. It reports whether the pipe has ended.
func (p *pipe) copyWhileSteady(out io.Writer) (hasEnded bool, _ error) {
	for range maxSpoolTime / sampleTime {
		copied, err := p.copyFor(out, sampleTime)
		if errors.Is(err, io.EOF) {
			return true, nil
		}
		if err != nil || copied < steadyBytes {
			return false, err
		}
	}
	return false, nil
}

// copyFor returns io.EOF at the end of the pipe.
func (p *pipe) copyFor(out io.Writer, period time.Duration) (copied int, _ error) {
	timeout := time.After(period)
	for {
		select {
		case c := <-p.chunks:
			copied += len(c.data)
			if _, err := out.Write(c.data); err != nil {
				return copied, fmt.Errorf("cannot keep the input in a temporary file (TMPDIR chooses where): %w", err)
			}
			if c.err != nil {
				return copied, c.err
			}
		case <-timeout:
			return copied, nil
		case <-p.ctx.Done():
			return copied, p.ctx.Err()
		}
	}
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
