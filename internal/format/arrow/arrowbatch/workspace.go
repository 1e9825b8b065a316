package arrowbatch

import (
	"sync"

	flatbuffers "github.com/google/flatbuffers/go"
)

// maxKeptBytes bounds the copies of values that a workspace keeps for its next use.
const maxKeptBytes = 64 << 10

// workspace is the memory for encoding or parsing one batch. For a small one, allocating that would take most of the time.
type workspace struct {
	message Message
	builder *flatbuffers.Builder
	header  [HeaderSize]byte
	frame   []byte   // the encapsulated metadata
	parts   [][]byte // of the batch
	values  []byte   // buffers of message that the caller does not have
}

var workspaces = sync.Pool{New: func() any { return &workspace{builder: flatbuffers.NewBuilder(0)} }}

func newWorkspace() *workspace { return workspaces.Get().(*workspace) }

func (w *workspace) release() {
	clear(w.message.buffers)
	clear(w.parts)
	w.message = Message{nodes: w.message.nodes[:0], buffers: w.message.buffers[:0]}
	w.parts = w.parts[:0]
	w.values = w.values[:0]
	if cap(w.values) > maxKeptBytes {
		w.values = nil
	}
	w.builder.Reset()
	workspaces.Put(w)
}
