package stream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// writeObject stores one object of a block. After a temporary failure it is written again from the beginning, under the
// same key: nobody reads it before the commit.
func (u *uploader) writeObject(ctx context.Context, b *cache.Block, plan objectPlan) (writtenObject, error) {
	select {
	case u.writes <- struct{}{}:
		defer func() { <-u.writes }()
	case <-ctx.Done():
		return writtenObject{}, ctx.Err()
	}
	key := format.DataKey(u.namespace, plan.id)
	var written writtenObject
	tries := 0
	policy := storeretry.Policy{
		Also: func(err error) bool {
			return !isDefinitive(err) && !errors.Is(err, errStreamDeleted) && tries < uploadTries
		},
		Retried: func(try int, delay time.Duration, err error) {
			u.events.uploadRetried(UploadRetriedEvent{Step: "write", Key: key, Try: try, Delay: delay, Err: err})
		},
	}
	err := policy.Do(ctx, func() (err error) {
		tries++
		if tries > 1 && len(u.deletedStreams(b)) > 0 {
			return errStreamDeleted
		}
		written, err = u.writeOnce(ctx, key, b, plan)
		return err
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, errStreamDeleted) {
		return written, &UploadError{Key: key, Tries: tries, Err: err}
	}
	return written, err
}

// isDefinitive reports whether a store will never accept what it refused (3.5), or has something else there.
func isDefinitive(err error) bool {
	var taken *ObjectTakenError
	return errors.As(err, &taken) || errors.Is(err, objstore.ErrDenied) || errors.Is(err, objstore.ErrInvalid) || errors.Is(err, format.ErrOrdering)
}

// writeOnce is one try: one put if the object is smaller than a part, otherwise an upload in parts (OBJ-6). Neither
// replaces an object.
func (u *uploader) writeOnce(ctx context.Context, key string, b *cache.Block, plan objectPlan) (writtenObject, error) {
	size := 0
	for _, id := range plan.streams {
		size += encodedSize(b.Runs[id], u.cfg.ObjectBlockSize)
	}
	if size+format.FooterSize < u.cfg.ObjectPartSize {
		var buf bytes.Buffer
		buf.Grow(size + format.FooterSize)
		written, err := writeRecords(&buf, b, plan, u.cfg.ObjectBlockSize)
		if err != nil {
			return written, err
		}
		if err := u.rate.wait(ctx, written.size); err != nil {
			return written, err
		}
		return written, putData(ctx, u.data, key, buf.Bytes())
	}
	upload, err := createData(ctx, u.data, key)
	if err != nil {
		return writtenObject{}, err
	}
	written, err := writeRecords(&pacedWriter{ctx, &u.rate, upload}, b, plan, u.cfg.ObjectBlockSize)
	if err != nil {
		return written, errors.Join(err, upload.Abort())
	}
	return written, upload.Finish()
}

// encodedSize estimates, rather high than low, how many bytes a run becomes.
func encodedSize(run *cache.LogRun, blockSize int) int {
	blocks := int(run.Size)/max(blockSize, 1) + 2
	return int(run.Size) + len(run.Records)*format.RecordHeaderSize + blocks*(format.BlockHeaderSize+format.IndexEntrySize)
}

// pacedWriter is a writer that keeps to a rate.
type pacedWriter struct {
	ctx  context.Context
	rate *uploadRate
	w    io.Writer
}

func (p *pacedWriter) Write(b []byte) (int, error) {
	if err := p.rate.wait(p.ctx, int64(len(b))); err != nil {
		return 0, err
	}
	return p.w.Write(b)
}

// writeRecords writes the object of some of a block's streams, in the order of their ids.
func writeRecords(w io.Writer, b *cache.Block, plan objectPlan, blockSize int) (writtenObject, error) {
	o := format.NewObjectWriter(w, blockSize)
	written := writtenObject{objectPlan: plan}
	for _, id := range plan.streams {
		for _, r := range b.Runs[id].Records {
			if err := o.Add(r); err != nil {
				return written, err
			}
		}
	}
	if err := o.Close(); err != nil {
		return written, err
	}
	written.size = o.Size()
	written.ranges = o.Index().Runs()
	for i := range written.ranges {
		written.ranges[i].Epoch = b.Runs[plan.streams[i]].Records[0].Epoch
	}
	return written, nil
}
