package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// chunkBytes is what one request reads. Chunks are numbered from the end of a file, so that the first has all that Pebble needs to
	// open it. It is part of the stored format, see [file.TailCRC].
	chunkBytes = 1 << 20
	// minRequestBytes is what the smallest request takes of a budget, which so bounds their number too.
	minRequestBytes = 128 << 10
	// concurrentFiles is how many files a download has begun and not yet verified.
	concurrentFiles = 64
	// A download in the background begins with few requests at once. The replay and the clients that have waited for the failover need
	// several requests in sequence, and each would queue behind a download that fills the network or the processors.
	slowStartTime, slowStartRequests = time.Second, 8
)

var errUnusableFile = errors.New("a file of the snapshot could not be restored")

var chunkBuffers = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// download fills the local table files of a snapshot, and reads each chunk from the store once. The first error ends all of it.
type download struct {
	o         *Options
	local     *localFiles
	files     []*pendingFile
	byPath    map[string]*pendingFile
	ctx       context.Context // its cause is the first error
	fail      context.CancelCauseFunc
	running   sync.WaitGroup
	done      chan struct{} // closed when all files are verified
	slowUntil time.Time     // see slowStartTime
}

// pendingFile is a local file that has its final name and size, but maybe not yet its content.
type pendingFile struct {
	file
	isKept                bool      // it is a kept copy, which only has to be verified
	keys                  fileRange // set before the tablet's first read
	prefetched, verifying atomic.Bool
	verified              chan struct{} // closed under mu

	mu      sync.Mutex
	chunks  map[int64]chan struct{} // that were requested; each is closed once the file has the chunk
	removed bool                    // Pebble no longer needs the file
}

func newPendingFile(f file, isKept bool) *pendingFile {
	return &pendingFile{file: f, isKept: isKept, verified: make(chan struct{}), chunks: map[int64]chan struct{}{}}
}

// claim returns a channel that is closed when the file has a chunk, and whether the caller is the one to fetch it.
func (f *pendingFile) claim(chunk int64) (arrived chan struct{}, isFirst bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known := f.requestedLocked(chunk); known != nil {
		return known, false
	}
	f.chunks[chunk] = make(chan struct{})
	return f.chunks[chunk], true
}

// requested returns the channel of a chunk that was claimed, and otherwise nil.
func (f *pendingFile) requested(chunk int64) chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requestedLocked(chunk)
}

func (f *pendingFile) requestedLocked(chunk int64) chan struct{} {
	if isClosed(f.verified) {
		return f.verified
	}
	return f.chunks[chunk]
}

// newDownload starts nothing. The caller must close it.
func newDownload(ctx context.Context, local *localFiles, files []*pendingFile) *download {
	d := &download{o: local.o, local: local, files: files, byPath: map[string]*pendingFile{}, done: make(chan struct{})}
	d.ctx, d.fail = context.WithCancelCause(ctx)
	for _, f := range files {
		d.byPath[local.localPath(f.file)] = f
	}
	return d
}

// close needs all reads to have returned.
func (d *download) close() {
	d.fail(logtablet.ErrClosed)
	d.running.Wait()
}

// failTablet stops the tablet that reads during the download, if there is an error. The result is no [logtablet.ErrDataLoss], since only
// the next open can tell whether rows are lost.
func (d *download) failTablet(err error) error {
	if err == nil || objstore.Retriable(err) || errors.Is(err, context.DeadlineExceeded) {
		return d.local.life.fail(err)
	}
	return d.local.life.fail(fmt.Errorf("%w: %s", errUnusableFile, err.Error()))
}

// run returns when all files are verified. It begins with the newest, which are in the upper levels and so serve most reads.
func (d *download) run(memory *budget.Budget) error {
	var group errgroup.Group
	group.SetLimit(concurrentFiles)
	for _, f := range slices.Backward(d.files) {
		if _, err := d.request(f, 0, f.Size, memory); err != nil {
			break
		}
		group.Go(func() error { return d.awaitFile(f, memory) })
	}
	_ = group.Wait() // d.ctx has the error
	d.o.Env.fitBlockCache()
	if err := context.Cause(d.ctx); err != nil {
		return err
	}
	close(d.done)
	return nil
}

// awaitFile returns when a file is complete and verified.
func (d *download) awaitFile(f *pendingFile, memory *budget.Budget) error {
	if err := d.awaitChunks(f, 0, f.Size, memory); err != nil {
		return err
	}
	if err := memory.Acquire(d.ctx, minRequestBytes); err != nil {
		return err
	}
	if f.verifying.CompareAndSwap(false, true) {
		if err := d.finish(f); err != nil {
			d.fail(err)
		}
	}
	memory.Release(minRequestBytes)
	return d.await(f.verified)
}

// finish verifies a file that has all its chunks.
func (d *download) finish(f *pendingFile) error {
	if f.isKept {
		if err := d.local.verifyKept(d.ctx, f.file); err != nil {
			return err
		}
	} else {
		sum, err := checksumFrom(d.o.Env.fs, d.local.localPath(f.file), 0)
		if err != nil {
			return err
		}
		if sum != f.CRC {
			return wrongChecksum(d.o.objectKey(f.file), sum, f.CRC)
		}
		d.local.keep(d.local.dir, f.file)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	defer close(f.verified)
	f.chunks = nil
	if f.removed {
		return d.o.Env.fs.Remove(d.local.localPath(f.file))
	}
	return nil
}

// awaitChunks returns when a file has the bytes from an offset to before another.
func (d *download) awaitChunks(f *pendingFile, from, to int64, memory *budget.Budget) error {
	arrivals, err := d.request(f, from, to, memory)
	if err != nil {
		return err
	}
	return d.await(arrivals...)
}

func (d *download) await(events ...chan struct{}) error {
	for _, event := range events {
		select {
		case <-event:
		case <-d.ctx.Done():
		}
	}
	return context.Cause(d.ctx)
}

// request starts to fetch the missing chunks of a range, and returns a channel for each chunk of it. A chunk is claimed only once its
// memory is granted, so that a read never waits behind the queue of another budget.
func (d *download) request(f *pendingFile, from, to int64, memory *budget.Budget) (arrivals []chan struct{}, _ error) {
	if f.isKept {
		return nil, nil
	}
	for chunk := max(f.Size-to, 0) / chunkBytes; f.Size-chunk*chunkBytes > max(from, 0); chunk++ {
		if arrived := f.requested(chunk); arrived != nil {
			arrivals = append(arrivals, arrived)
			continue
		}
		end := f.Size - chunk*chunkBytes
		start := max(end-chunkBytes, 0)
		held := d.shareOf(memory, end-start)
		if err := context.Cause(d.ctx); err != nil {
			return nil, err
		}
		if err := memory.Acquire(d.ctx, held); err != nil {
			return nil, err
		}
		arrived, isFirst := f.claim(chunk)
		arrivals = append(arrivals, arrived)
		if !isFirst {
			memory.Release(held)
			continue
		}
		d.running.Go(func() {
			defer memory.Release(held)
			if err := d.fetch(f.file, start, end); err != nil {
				d.fail(err)
				return
			}
			close(arrived)
		})
	}
	return arrivals, nil
}

// shareOf returns what a request for so many bytes takes of a budget.
func (d *download) shareOf(memory *budget.Budget, bytes int64) int64 {
	if memory == d.o.Env.bulkReads && time.Now().Before(d.slowUntil) {
		return max(bytes, memory.Capacity()/slowStartRequests)
	}
	return max(bytes, minRequestBytes)
}

// fetch copies one chunk from the store to the local file.
func (d *download) fetch(f file, start, end int64) error {
	d.o.Env.fitBlockCache()
	var data []byte
	if end-start == chunkBytes {
		buffer := chunkBuffers.Get().(*[chunkBytes]byte)
		defer chunkBuffers.Put(buffer)
		data = buffer[:]
	} else {
		data = make([]byte, end-start)
	}
	if err := readRange(d.ctx, d.o.Objects, d.o.objectKey(f), data, start); err != nil {
		return err
	}
	d.o.Env.counters.RestoredBytes.Add(end - start)
	if end == f.Size && f.TailCRC != 0 {
		if sum := crc32.Checksum(data, castagnoli); sum != f.TailCRC {
			return wrongChecksum(d.o.objectKey(f), sum, f.TailCRC)
		}
	}
	local, err := d.o.Env.fs.OpenReadWrite(d.local.localPath(f), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = local.WriteAt(data, start)
	return errors.Join(err, local.Close())
}
