package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// chunkBytes is the consumers' default max.partition.fetch.bytes, so that one fetch uses up one GET.
	chunkBytes = 1 << 20

	// stallTimeout ends an upload that makes no progress. A deadline for the whole would fail large segments on slow links.
	stallTimeout = 2 * time.Minute
)

// upload copies a local segment from an offset on. Replicas roll at different offsets, so after a change of leader the
// first part of the segment may have a copy already.
func (r *replica) upload(ctx context.Context, local kafkalog.SegmentExport, from int64) (segment, error) {
	s, x, err := r.describe(local, from)
	if err != nil {
		return s, err
	}
	var buffer []byte
	return r.put(ctx, s, x, func() (_ []byte, c chunk, err error) {
		if buffer, c, err = readChunk(r.log.Segments(), from, s.end, buffer[:0]); err != nil {
			return nil, c, fmt.Errorf("%s at offset %d: %w", local.LogPath, from, err)
		}
		from = c.End
		return buffer, c, nil
	})
}

// put stores an object with the chunks that next returns, and adds those to its index.
func (r *replica) put(ctx context.Context, s segment, x *index, next func() ([]byte, chunk, error)) (segment, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(stallTimeout, cancel)
	defer stalled.Stop()
	store, err := r.manager.o.Store(ctx)
	if err != nil {
		return s, err
	}
	stalled.Stop() // other uploads may hold all buffers for longer
	up, err := store.Create(ctx, s.key)
	if err != nil {
		return s, err
	}
	defer func() { _ = up.Abort() }() // parts that stay behind are invisible
	var buffer []byte
	for position := int64(0); position < s.bytes; position += int64(len(buffer)) {
		stalled.Stop()
		if err := r.manager.copyRate.WaitN(ctx, int(min(chunkBytes, s.bytes-position))); err != nil {
			return s, err
		}
		stalled.Reset(stallTimeout)
		var c chunk
		if buffer, c, err = next(); err != nil {
			return s, err
		}
		if _, err := up.Write(buffer); err != nil {
			return s, err
		}
		c.Position, c.CRC = position, x.checksum(buffer)
		x.chunks = append(x.chunks, c)
	}
	encoded := x.encode()
	s.indexBytes = int64(len(encoded))
	if _, err := decodeIndex(encoded, s.bytes); err != nil {
		return s, fmt.Errorf("the records of %s changed during its upload: %w", s.key, err)
	}
	if _, err := up.Write(encoded); err != nil {
		return s, err
	}
	if err = up.Finish(); errors.Is(err, objstore.ErrExists) { // the key determines the records
		var info objstore.Info
		if info, err = store.Head(ctx, s.key); err == nil {
			if s, ok := parseSegment(info); ok {
				return s, nil
			}
			err = fmt.Errorf("the object %s exists and is truncated; delete it", s.key)
		}
	}
	return s, err
}

// withKey names a new object. When tiering is turned off and on again, the local segments are uploaded again. The checkpoint's
// version gives them new keys, since a delete of the former ones may still be under way.
func (r *replica) withKey(s segment) segment {
	saved, _ := r.manager.o.Meta.View().Get(r.key)
	s.version = saved.Version
	s.key = r.manager.objectPrefix(r.key) + s.name()
	return s
}

// describe returns the object for a local segment, and its index without the chunks.
func (r *replica) describe(local kafkalog.SegmentExport, from int64) (segment, *index, error) {
	files := r.log.Segments()
	s := segment{base: from, end: local.LastOffset + 1, epoch: -1, maxTimestamp: local.MaxTimestamp}
	if epoch, ok := files.EpochForOffset(local.LastOffset); ok {
		s.epoch = epoch
	}
	all, err := files.ReadRegions(from, s.end, math.MaxInt32)
	if err != nil {
		return s, nil, err
	}
	s.bytes = all.Len()
	all.Release()
	s = r.withKey(s)
	x := &index{version: indexVersion, epochs: files.EpochsInRange(files.LogStart(), s.end)}
	if x.aborted, err = files.AbortedInRange(from, s.end); err == nil && local.SnapshotPath != "" {
		x.snapshot, err = vfs.ReadFile(r.manager.o.FS, local.SnapshotPath)
	}
	return s, x, err
}

func readChunk(files *kafkalog.Log, from, to int64, buffer []byte) ([]byte, chunk, error) {
	regions, err := files.ReadRegions(from, to, chunkBytes)
	if err != nil {
		return nil, chunk{}, err
	}
	defer regions.Release()
	if buffer, err = regions.AppendTo(buffer); err != nil {
		return nil, chunk{}, err
	}
	c, err := describeChunk(buffer)
	return buffer, c, err
}

// describeChunk checks every batch: a corrupt copy would let the other replicas delete their good ones.
func describeChunk(buffer []byte) (c chunk, err error) {
	c.MaxTimestamp = -1
	if len(buffer) == 0 {
		return c, io.ErrUnexpectedEOF
	}
	for rest := buffer; len(rest) > 0; {
		var b batch.Batch
		if b, rest, err = batch.Next(rest); err == nil {
			err = b.VerifyCRC()
		}
		if err != nil {
			return c, err
		}
		c.End, c.MaxTimestamp = b.NextOffset(), max(c.MaxTimestamp, b.MaxTimestamp())
	}
	c.Bytes = uint32(len(buffer))
	return c, nil
}
