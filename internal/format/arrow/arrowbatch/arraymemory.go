package arrowbatch

import (
	"runtime"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

const (
	// The arrays of a message up to smallMessageBytes share a few allocations. In a larger one, a column must not keep the others in memory.
	smallMessageBytes = 4 << 10
	maxArrayBuffers   = 3

	canReadUnaligned = runtime.GOARCH == "amd64" || runtime.GOARCH == "arm64"
)

func isAligned(b []byte) bool { return uintptr(unsafe.Pointer(unsafe.SliceData(b)))%8 == 0 }

func aligned(b []byte) []byte {
	if len(b) == 0 {
		return []byte{} // so that an empty binary value is not nil
	}
	if isAligned(b) {
		return b
	}
	return append([]byte(nil), b...)[:len(b):len(b)]
}

// readable returns b, or a copy if this processor needs its words aligned.
func readable(b []byte) []byte {
	if len(b) > 0 && canReadUnaligned {
		return b
	}
	return aligned(b)
}

// arrayMemory makes the parts of the arrays of a message. The zero value allocates each by itself, and aligns buffers.
type arrayMemory struct {
	readsUnaligned bool

	// These are the unused rest of the shared allocations.
	arrays  []array.Data
	lists   []*memory.Buffer
	buffers []memory.Buffer
	bytes   []byte
}

func newArrayMemory(m Message, readsUnaligned bool) arrayMemory {
	a := arrayMemory{readsUnaligned: readsUnaligned}
	size := m.Size()
	if size > smallMessageBytes {
		return a
	}
	used, needsCopies := 0, false
	for _, b := range m.buffers {
		used += min(len(b), 1)
		needsCopies = needsCopies || a.needsCopy(b)
	}
	a.arrays = make([]array.Data, len(m.nodes))
	a.lists = make([]*memory.Buffer, maxArrayBuffers*len(m.nodes))
	a.buffers = make([]memory.Buffer, used)
	if needsCopies {
		a.bytes = make([]byte, size) // a multiple of 8, and so aligned
	}
	return a
}

func (a *arrayMemory) needsCopy(b []byte) bool {
	return !a.readsUnaligned && len(b) > 0 && !isAligned(b)
}

func (a *arrayMemory) data() *array.Data {
	if len(a.arrays) == 0 {
		return new(array.Data)
	}
	data := &a.arrays[0]
	a.arrays = a.arrays[1:]
	return data
}

// bufferList returns an empty list with room for the buffers of an array.
func (a *arrayMemory) bufferList() []*memory.Buffer {
	if len(a.lists) == 0 {
		return make([]*memory.Buffer, 0, maxArrayBuffers)
	}
	list := a.lists[:0:maxArrayBuffers]
	a.lists = a.lists[maxArrayBuffers:]
	return list
}

func (a *arrayMemory) buffer(b []byte) *memory.Buffer {
	switch {
	case len(b) == 0:
		return memory.NewBufferBytes(aligned(b))
	case !a.needsCopy(b):
	case len(a.bytes) == 0:
		b = aligned(b)
	default:
		b = append(a.bytes[:0:len(b)], b...)
		a.bytes = a.bytes[len(b)+len(padding(len(b))):]
	}
	if len(a.buffers) == 0 {
		return memory.NewBufferBytes(b)
	}
	buffer := &a.buffers[0]
	a.buffers = a.buffers[1:]
	buffer.Reset(b)
	return buffer
}
