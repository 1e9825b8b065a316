package lakefile

import (
	"context"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/objstore"
)

const (
	tailBytes = 64 << 10  // read with the footer; all of a small file
	maxGap    = 256 << 10 // between two ranges that one request reads

	concurrentRanges = 8
)

// object serves the Parquet reader from ranges that were fetched before, so that a row group takes few requests.
type object struct {
	store objstore.Store
	key   string
	size  int64
	ctx   context.Context // of the current call, because io.ReaderAt takes none

	tail    span
	spans   []span
	fetched int64
	err     error // of the store, which the Parquet reader does not always wrap
}

type span struct {
	start int64
	data  []byte
}

func (s span) holds(start, end int64) bool {
	return start >= s.start && end <= s.start+int64(len(s.data))
}

func (o *object) fetch(start, end int64) (span, error) {
	spans, err := o.fetchAll([][2]int64{{start, end}})
	if err != nil {
		return span{}, err
	}
	return spans[0], nil
}

// fetchAll reads ranges at the same time.
func (o *object) fetchAll(ranges [][2]int64) ([]span, error) {
	spans := make([]span, len(ranges))
	var bytes int64
	for i, r := range ranges {
		start, end := r[0], r[1]
		if start < 0 || end <= start || end > o.size {
			return nil, fmt.Errorf("bytes %d to %d are outside the file", start, end)
		}
		spans[i] = span{start, make([]byte, end-start)}
		bytes += end - start
	}
	reads, ctx := errgroup.WithContext(o.ctx)
	reads.SetLimit(concurrentRanges)
	for _, s := range spans {
		reads.Go(func() error { return o.store.ReadRange(ctx, o.key, s.data, s.start) })
	}
	if err := reads.Wait(); err != nil {
		o.err = err
		return nil, err
	}
	o.fetched += bytes
	return spans, nil
}

// prefetch replaces the fetched ranges by the given ones, which are in order.
func (o *object) prefetch(ranges [][2]int64) (err error) {
	o.spans = nil
	var joined [][2]int64
	for len(ranges) > 0 {
		start, end := ranges[0][0], ranges[0][1]
		for len(ranges) > 0 && ranges[0][0] <= end+maxGap {
			end = max(end, ranges[0][1])
			ranges = ranges[1:]
		}
		if !o.tail.holds(start, end) {
			joined = append(joined, [2]int64{start, end})
		}
	}
	o.spans, err = o.fetchAll(joined)
	return err
}

func (o *object) ReadAt(p []byte, start int64) (int, error) {
	end := start + int64(len(p))
	for _, s := range append(o.spans, o.tail) {
		if s.holds(start, end) {
			return copy(p, s.data[start-s.start:]), nil
		}
	}
	s, err := o.fetch(start, end)
	return copy(p, s.data), err
}

func (o *object) reader() *io.SectionReader { return io.NewSectionReader(o, 0, o.size) }
