package kafkalog

import "github.com/tidemark-io/tidemark/vfs"

// A reader that is far behind takes its records from the device. Left alone, it would keep the device and a core busy while appends
// wait for them, and fill the page cache with records that nobody reads again.
const (
	// coldStep is how much such a reader gets between two calls of [EnvOptions].PaceColdRead.
	coldStep = 256 << 10
	// coldDistance is how far ahead of a read the page cache is probed, which is beyond the system's usual readahead. Pages are evicted
	// as far behind, where no socket holds them any more.
	coldDistance = 4 << 20
	// evictStep is a multiple of the largest page, since the system keeps a page of which only a part is evicted.
	evictStep = 2 << 20
)

// inSteps calls read with consecutive parts of the region. That is the whole region, unless it is cold.
func (p *region) inSteps(read func(part region) error) error {
	cache, isCold := p.coldFile()
	if !isCold {
		return read(*p)
	}
	env := p.reader.segment.env
	end := p.from + p.length
	for from := p.from; from < end; {
		to := min(end, (from/coldStep+1)*coldStep)
		began := env.now()
		if err := read(region{reader: p.reader, from: from, length: to - from}); err != nil {
			return err
		}
		if to%evictStep == 0 && to >= coldDistance+evictStep {
			_ = cache.Evict(to-coldDistance-evictStep, evictStep) // only a hint
		}
		if to%coldStep == 0 {
			env.paceColdRead(env.now().Sub(began))
		}
		from = to
	}
	return nil
}

// coldFile reports whether the region completes a step of a reader that takes its records from the device. Near the end of a segment
// no reader does, so those that keep up cost no system call. What was written with direct I/O is never in the page
// cache, and its readers may be replicas for which appends wait.
func (p *region) coldFile() (cache vfs.PageCacher, isCold bool) {
	end := p.from + p.length
	segment := p.reader.segment
	if segment.env.paceColdRead == nil || p.from/coldStep == end/coldStep || end+coldDistance >= p.reader.size {
		return nil, false
	}
	if p.from < segment.directEnd.Load() {
		return nil, false
	}
	cache, ok := p.reader.file.(vfs.PageCacher)
	if !ok {
		return nil, false
	}
	isCached, err := cache.IsCached(end + coldDistance)
	return cache, err == nil && !isCached
}
