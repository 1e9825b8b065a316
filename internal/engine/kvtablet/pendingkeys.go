package kvtablet

import (
	"bytes"
	"math/bits"
	"slices"
)

// pendingKeys finds the newest entry of a key in a queue. Entries are numbered from 1 and chained by hash from newer to older,
// so, unlike with a map, dropping the oldest takes no search. The zero value is empty.
type pendingKeys struct {
	heads   []uint64 // by hash, the number of the newest entry; the length is a power of two
	queue   []pendingKey
	dropped uint64 // the number before that of queue[0]
}

type pendingKey struct {
	entry       *entry
	hash, older uint64
}

func (p *pendingKeys) head(hash uint64) *uint64 { return &p.heads[hash&uint64(len(p.heads)-1)] }

// add keeps pointers into entries.
func (p *pendingKeys) add(entries []entry) {
	chained := len(p.queue)
	p.queue = slices.Grow(p.queue, len(entries))
	for i := range entries {
		p.queue = append(p.queue, pendingKey{entry: &entries[i], hash: hashKey(entries[i].key)})
	}
	if len(p.queue) > len(p.heads) {
		p.heads = make([]uint64, 2<<bits.Len(uint(len(p.queue))))
		chained = 0
	}
	for i := chained; i < len(p.queue); i++ {
		head := p.head(p.queue[i].hash)
		p.queue[i].older = *head
		*head = p.dropped + uint64(i) + 1
	}
}

func (p *pendingKeys) dropOldest(count int) {
	if count == len(p.queue) {
		*p = pendingKeys{} // an idle tablet holds no memory
		return
	}
	clear(p.queue[:count])
	p.queue = p.queue[count:]
	p.dropped += uint64(count)
}

// newest returns nil if the queue lacks the key.
func (p *pendingKeys) newest(key []byte) *entry {
	if len(p.queue) == 0 {
		return nil
	}
	hash := hashKey(key)
	for number := *p.head(hash); number > p.dropped; {
		k := &p.queue[number-p.dropped-1]
		if k.hash == hash && bytes.Equal(k.entry.key, key) {
			return k.entry
		}
		number = k.older
	}
	return nil
}
