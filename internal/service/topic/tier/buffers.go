package tier

import (
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/poison"
)

// bufferPool reuses buffers of one size. A new one for each read would have to be zeroed and faulted in.
type bufferPool struct {
	size int64
	idle sync.Pool
}

type buffer struct {
	data []byte
	pool *bufferPool
}

// capacity returns the memory that a buffer of n bytes takes.
func (p *bufferPool) capacity(n int64) int64 {
	if n <= p.size/2 {
		return n
	}
	return max(n, p.size)
}

// get returns n bytes of arbitrary content.
func (p *bufferPool) get(n int64) *buffer {
	if p.capacity(n) == p.size {
		if b, ok := p.idle.Get().(*buffer); ok {
			b.data = b.data[:n]
			return b
		}
	}
	return &buffer{make([]byte, n, p.capacity(n)), p}
}

// recycle ends the use of the buffer.
func (b *buffer) recycle() {
	poison.Fill(b.data)
	if int64(cap(b.data)) == b.pool.size {
		b.pool.idle.Put(b)
	}
}
