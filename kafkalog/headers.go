package kafkalog

import "github.com/tidemark-io/tidemark/batch"

// Headers returns the header of each batch, and skips the records. Errors are [ErrTruncated] and of class [ErrStorage].
func (r *Regions) Headers() (headers []batch.Header, err error) {
	if r == nil {
		return nil, nil
	}
	if r.released.Load() {
		return nil, ErrClosed
	}
	for i := 0; i < len(r.parts) && err == nil; i++ {
		headers, err = r.parts[i].appendHeaders(headers)
	}
	return headers, err
}

func (p *region) appendHeaders(headers []batch.Header) ([]batch.Header, error) {
	walk := p.reader.walk(p.from)
	defer walk.close()
	for walk.position < p.from+p.length {
		h, _, err := walk.next()
		if err != nil {
			return nil, err
		}
		headers = append(headers, h)
	}
	return headers, nil
}

// GapsBelow returns an offset from which on compaction has removed no record. It rises before any is removed.
func (l *Log) GapsBelow() int64 { return l.cleaner.gapsBelow.Load() }
