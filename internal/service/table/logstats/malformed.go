package logstats

import (
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// malformed is the zones [from, to) of a bucket, from its first batch that could not be decoded to its last. They get no statistics,
// and are not read again for them.
type malformed struct {
	from, to int64
	err      error // of the first zone
}

func (m malformed) has(zone int64) bool { return m.from <= zone && zone < m.to }

func isMalformed(err error) bool {
	return errors.Is(err, failing.ErrPanic) || errors.Is(err, arrowbatch.ErrCorrupt)
}

func taskOf(bucket meta.BucketID) failing.Task {
	return failing.Task{Kind: failing.Statistics, Table: uint64(bucket.Table), Part: fmt.Sprintf("bucket %s", bucket)}
}

// noteMalformed gives up the zones of a batch.
func (c *Cache) noteMalformed(bucket meta.BucketID, h arrowbatch.Header, cause error) {
	m := malformed{from: h.BaseOffset / ZoneRows, to: (h.End()-1)/ZoneRows + 1}
	m.err = fmt.Errorf("the batch at offsets %d to %d cannot be decoded: %w", h.BaseOffset, h.End()-1, cause)
	c.o.Log.Warn("a part of a table gets no statistics, and reads of it may fail", "bucket", bucket, "error", m.err)
	if earlier, exists := c.malformed[bucket]; exists {
		m.to = max(m.to, earlier.to)
		if earlier.from <= m.from {
			m.from = earlier.from
			m.err = earlier.err
		}
	}
	c.malformed[bucket] = m
	c.o.Failures.Report(taskOf(bucket), saveInterval, m.err)
}

// reportMalformed keeps each bucket listed as failing, until it is dropped or has been trimmed past the first of those zones.
func (c *Cache) reportMalformed() {
	for bucket, m := range c.malformed {
		if start, exists := c.logs.Start(bucket); !exists || start >= (m.from+1)*ZoneRows {
			delete(c.malformed, bucket)
			m.err = nil
		}
		c.o.Failures.Report(taskOf(bucket), saveInterval, m.err)
	}
}
