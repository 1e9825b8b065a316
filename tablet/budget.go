package tablet

import (
	"bytes"
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/objstore"
)

// [Options.MemoryBytes] is divided like this. The stream engine gets the rest, for its caches and compaction.
const (
	minMemoryBytes = 64 << 20
	// fixedMemoryBytes are for codecs, and for the buffers that have no setting.
	fixedMemoryBytes = 16 << 20
	// Appends that wait for the engine get one part in callFraction, and so do the batches that reads have fetched.
	callFraction = 16
	// The parts of uploads get one in uploadFraction. About concurrentUploads run at once.
	uploadFraction, concurrentUploads = 8, 4
)

const (
	// readBytes is the most that a read fetches at once.
	readBytes = 8 << 20
	// maxEncoders bounds the appends that are encoded at once, since dictionaries and missing columns make a batch larger than its input.
	maxEncoders = 16
	// The sizes of the parts of an upload: the least that S3 takes, and the default.
	smallPartBytes, largePartBytes = 5 << 20, 16 << 20
)

// engineBytes returns the engine's share of a budget, or 0 if there is no budget.
func engineBytes(memoryBytes int64) int64 {
	return max(memoryBytes-fixedMemoryBytes-2*(memoryBytes/callFraction)-memoryBytes/uploadFraction, 0)
}

func bytesPerUpload(memoryBytes int64) int64 { return memoryBytes / uploadFraction / concurrentUploads }

func partBytes(memoryBytes int64) int {
	if memoryBytes != 0 && bytesPerUpload(memoryBytes) < largePartBytes {
		return smallPartBytes
	}
	return largePartBytes
}

// limitUploads bounds how many parts each upload to a cloud holds in memory.
func limitUploads(objects objstore.Store, memoryBytes int64) objstore.Store {
	if memoryBytes == 0 {
		return objects
	}
	return limitedUploads{Store: objects, parts: max(int(bytesPerUpload(memoryBytes)/int64(partBytes(memoryBytes))), 1)}
}

// limitedUploads gives each upload a limit of its own. With a shared one, a compaction that writes two objects would wait for itself.
type limitedUploads struct {
	objstore.Store
	parts int
}

func (s limitedUploads) Create(ctx context.Context, key string) (objstore.Upload, error) {
	return objstore.LimitedUploads(s.Store, objstore.NewLimit(s.parts), objstore.NewLimit(s.parts)).Create(ctx, key)
}

// callMemory bounds what all calls hold outside the stream engine. Nil bounds nothing.
type callMemory struct {
	appendBytes int64
	appends     *semaphore.Weighted

	mu            sync.Mutex
	freeReadBytes int64
}

func newCallMemory(memoryBytes int64) *callMemory {
	if memoryBytes == 0 {
		return nil
	}
	share := memoryBytes / callFraction
	return &callMemory{appendBytes: share, appends: semaphore.NewWeighted(share), freeReadBytes: share}
}

// forAppend waits until an input of so many bytes may be copied. One that is larger than the budget is admitted alone.
func (m *callMemory) forAppend(ctx context.Context, size int64) (release func(), _ error) {
	if m == nil {
		return func() {}, nil
	}
	size = min(max(size, m.appendBytes/maxEncoders), m.appendBytes)
	if err := m.appends.Acquire(ctx, size); err != nil {
		return nil, err
	}
	return func() { m.appends.Release(size) }, nil
}

// takeForRead returns how many bytes a read may fetch now; it gets one batch in any case. A read keeps them while its caller's code runs,
// which may read too, so nobody may wait for them. Each read takes an eighth of what is free, which gives many readers about equal shares.
func (m *callMemory) takeForRead() int {
	if m == nil {
		return readBytes
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := min(m.freeReadBytes/8, readBytes)
	m.freeReadBytes -= taken
	return int(taken)
}

func (m *callMemory) returnFromRead(taken int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.freeReadBytes += int64(taken)
}

// detach replaces batches by copies. A small batch would otherwise keep a whole block in memory after the cache has dropped that.
func (m *callMemory) detach(batches []arrowbatch.Batch) {
	if m == nil {
		return
	}
	for i, b := range batches {
		batches[i] = bytes.Clone(b)
	}
}
