package relay

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
)

// These messages cross zones several times a second, so they are varints and not JSON. A list begins with its length, and a term is
// the 16 bytes of a topic's id, a partition and a leader epoch.
//
//	watch    1, list of (term, position)                        answer: list of (place in the request, position)
//	locate   2, list of (term, from, to, isolation, max bytes)  answer: for each, -1 or (stream, end, index, WAL objects, aborted)
const (
	kindWatch  = 1
	kindLocate = 2
)

var errMalformed = errors.New("a malformed message between a relay and a leader")

// term is a partition in one leader epoch.
type term struct {
	id    backend.PartitionID
	epoch int32
}

// position is how far a leader shows a partition. due is below the high watermark if records are scheduled for later.
type position struct{ start, stable, highWatermark, due int64 }

var (
	// gone says that the node does not lead the partition in that term.
	gone = position{start: -1}
	// unknown differs from every position of a leader.
	unknown = position{start: -2}
)

type watched struct {
	term
	position position
}

type change struct {
	place    int
	position position
}

type read struct {
	term
	from, to  int64
	isolation partition.Isolation
	maxBytes  int
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func (t term) appendTo(b []byte) []byte {
	return appendNumbers(append(b, t.id.Topic[:]...), int64(t.id.Index), int64(t.epoch))
}

func (p position) appendTo(b []byte) []byte {
	return appendNumbers(b, p.start, p.highWatermark, p.highWatermark-p.stable, p.highWatermark-p.due)
}

func encodeWatch(known []watched) []byte {
	b := appendNumbers(nil, kindWatch, int64(len(known)))
	for _, w := range known {
		b = w.position.appendTo(w.appendTo(b))
	}
	return b
}

func encodeChanges(changes []change) []byte {
	b := appendNumbers(nil, int64(len(changes)))
	for _, c := range changes {
		b = c.position.appendTo(appendNumbers(b, int64(c.place)))
	}
	return b
}

func encodeLocate(reads []read) []byte {
	b := appendNumbers(nil, kindLocate, int64(len(reads)))
	for _, r := range reads {
		b = appendNumbers(r.appendTo(b), r.from, r.to, int64(r.isolation), int64(r.maxBytes))
	}
	return b
}

func encodeLocations(all []*objecttopic.Located) (b []byte) {
	for _, at := range all {
		if at == nil {
			b = appendNumbers(b, -1)
			continue
		}
		b = appendNumbers(b, int64(at.Stream), at.End, int64(at.Index), int64(len(at.WAL)))
		for _, o := range at.WAL {
			b = appendNumbers(b, int64(o.Node.ID), o.Node.Epoch, o.Window, o.Size)
		}
		b = appendNumbers(b, int64(len(at.Aborted)))
		for _, txn := range at.Aborted {
			b = appendNumbers(b, txn.ProducerID, txn.FirstOffset)
		}
	}
	return b
}

// decoder returns zeros after the first error, which finish reports.
type decoder struct {
	in        kbin.Reader
	malformed bool
}

func newDecoder(b []byte) *decoder { return &decoder{in: kbin.Reader{Src: b}} }

func (d *decoder) number() int64 { return d.in.Varlong() }

// below reads a number in [0, limit).
func (d *decoder) below(limit int) int {
	n := d.number()
	if n < 0 || n >= int64(limit) {
		d.malformed = true
		return 0
	}
	return int(n)
}

// length reads the length of a list whose elements take at least so many bytes each.
func (d *decoder) length(elementBytes int) int { return d.below(len(d.in.Src)/elementBytes + 1) }

func (d *decoder) term() (t term) {
	copy(t.id.Topic[:], d.in.Span(len(t.id.Topic)))
	t.id.Index = int32(d.number())
	t.epoch = int32(d.number())
	return t
}

func (d *decoder) position() (p position) {
	p.start = d.number()
	p.highWatermark = d.number()
	p.stable = p.highWatermark - d.number()
	p.due = p.highWatermark - d.number()
	return p
}

func (d *decoder) finish() error {
	if d.malformed || !d.in.Ok() || len(d.in.Src) > 0 {
		return errMalformed
	}
	return nil
}

// decodeRequest returns the content of a watch or of a locate.
func decodeRequest(b []byte) (known []watched, reads []read, err error) {
	const leastBytes = 16 + 2 + 4
	d := newDecoder(b)
	switch d.number() {
	case kindWatch:
		for range d.length(leastBytes) {
			known = append(known, watched{term: d.term(), position: d.position()})
		}
	case kindLocate:
		for range d.length(leastBytes) {
			reads = append(reads, read{
				term: d.term(), from: d.number(), to: d.number(), isolation: partition.Isolation(d.below(2)), maxBytes: d.below(maxReadBytes + 1),
			})
		}
	default:
		d.malformed = true
	}
	return known, reads, d.finish()
}

func decodeChanges(b []byte, watched int) ([]change, error) {
	d := newDecoder(b)
	changes := make([]change, d.length(5))
	for i := range changes {
		changes[i] = change{place: d.below(watched), position: d.position()}
	}
	if err := d.finish(); err != nil {
		return nil, err
	}
	return changes, nil
}

func decodeLocations(b []byte, reads int) ([]*objecttopic.Located, error) {
	d := newDecoder(b)
	all := make([]*objecttopic.Located, reads)
	for i := range all {
		id := d.number()
		if id < 0 {
			continue
		}
		at := &objecttopic.Located{Stream: catalog.StreamID(id), End: d.number(), Index: uint64(d.number())}
		for range d.length(4) {
			node := catalog.Node{ID: catalog.NodeID(d.number()), Epoch: d.number()}
			at.WAL = append(at.WAL, stream.WALObject{Node: node, Window: d.number(), Size: int64(d.below(format.Window + 1))})
		}
		for range d.length(2) {
			at.Aborted = append(at.Aborted, partition.AbortedTxn{ProducerID: d.number(), FirstOffset: d.number()})
		}
		all[i] = at
	}
	return all, d.finish()
}
