package otlp

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// A part ends once it, or its rows, would exceed these sizes. An ingestion then needs little memory for it.
const (
	partBytes    = 256 << 10
	partRowBytes = 1 << 20
	// framingBytes bounds the tags and lengths that one item adds to a part.
	framingBytes = 18
)

var errBadTime = errors.New("a time is after the year 2262")

// Rejected counts the log records, spans or data points that [Split] has left out.
type Rejected struct {
	Rows int64
	// Reason says why the first one was rejected.
	Reason error
}

func (r *Rejected) add(rows int, reason error) {
	r.Rows += int64(rows)
	if r.Reason == nil {
		r.Reason = reason
	}
}

// Split cuts a request in Protobuf into requests of at most maxBytes, and leaves out the items that could not become rows. It fails
// if the request is malformed, or with the error of emit, which may keep each part.
func Split(request []byte, signal Signal, maxBytes int, emit func(part []byte) error) (rejected Rejected, _ error) {
	var part partBuilder
	_, err := eachItem(request, signal, func(it item) error {
		if signal == Metrics && it.cost.flaw != nil {
			if kept := it.withoutFlawedPoints(); kept.cost.rows > 0 {
				rejected.add(it.cost.rows-kept.cost.rows, it.cost.flaw)
				it = kept
			}
		}
		if reason := it.refusal(signal, maxBytes); reason != nil {
			rejected.add(max(it.cost.rows, 1), reason)
			return nil
		}
		isFull := part.size+part.growth(it) > min(maxBytes, partBytes) || part.rowBytes+it.rowBytes() > partRowBytes
		if isFull && part.size > 0 {
			if err := emit(part.finish()); err != nil {
				return err
			}
		}
		part.add(it)
		return nil
	})
	if err == nil && part.size > 0 {
		err = emit(part.finish())
	}
	return rejected, err
}

func (it *item) refusal(signal Signal, maxBytes int) error {
	size := new(partBuilder).growth(*it)
	switch {
	case it.flaw() != nil:
		return it.flaw()
	case signalOfItem(it.encoded) != signal:
		return fmt.Errorf("an item is not one of %s: a span needs its times, and a metric its name", signal)
	case size > maxBytes:
		return fmt.Errorf("an item has %d bytes with its resource, and the topic's max.message.bytes allows %d", size, maxBytes)
	}
	return checkCost(it.resource.messages+it.scope.messages+it.cost.messages, it.rowBytes())
}

// withoutFlawedPoints takes a metric, which was measured and so is well-formed.
func (it *item) withoutFlawedPoints() item {
	const pointDepth = 2
	_, _, metric := Metrics.shapes()
	kept := item{resource: it.resource, scope: it.scope, encoded: withoutFlawedRows(it.encoded, metric, pointDepth)}
	_ = kept.cost.measure(kept.encoded, metric, 0)
	return kept
}

// withoutFlawedRows looks for rows in a well-formed message, at most some levels below it.
func withoutFlawedRows(message []byte, s *shape, levels int) (kept []byte) {
	_ = eachField(message, func(w wireField) error {
		switch f := s.byNumber[w.number]; {
		case f == nil || f.message == nil || w.kind != protowire.BytesType || levels == 0:
			kept = append(kept, w.whole...)
		case f.message.isRow:
			var c cost
			if err := c.measure(w.value, f.message, 0); err == nil && c.flaw == nil {
				kept = append(kept, w.whole...)
			}
		default:
			kept = appendMessage(kept, w.number, withoutFlawedRows(w.value, f.message, levels-1))
		}
		return nil
	})
	return kept
}

func checkCost(messages int, rowBytes int64) error {
	if messages > maxMessages || rowBytes > maxRowBytes {
		return fmt.Errorf("%d messages would make rows of %d bytes, and the limits are %d and %d; send smaller batches",
			messages, rowBytes, maxMessages, maxRowBytes)
	}
	return nil
}

// partBuilder encodes a request. The last resource and scope are still open.
type partBuilder struct {
	request, openResource, openScope []byte
	resource, scope                  *parent
	// size is an upper bound.
	size     int
	rowBytes int64
}

func (p *partBuilder) growth(it item) int {
	size := len(it.encoded) + framingBytes
	if it.resource != p.resource {
		size += len(it.resource.fields)
	}
	if it.scope != p.scope {
		size += len(it.scope.fields)
	}
	return size
}

func (p *partBuilder) add(it item) {
	p.size += p.growth(it)
	p.rowBytes += it.rowBytes()
	if it.scope != p.scope {
		p.closeScope()
		p.openScope = append(p.openScope[:0], it.scope.fields...)
		p.scope = it.scope
	}
	if it.resource != p.resource {
		p.closeResource()
		p.openResource = append(p.openResource[:0], it.resource.fields...)
		p.resource = it.resource
	}
	p.openScope = appendMessage(p.openScope, itemsField, it.encoded)
}

func (p *partBuilder) closeScope() {
	if p.scope != nil {
		p.openResource = appendMessage(p.openResource, scopesField, p.openScope)
	}
}

func (p *partBuilder) closeResource() {
	if p.resource != nil {
		p.request = appendMessage(p.request, resourcesField, p.openResource)
	}
}

// finish returns the request, and begins the next.
func (p *partBuilder) finish() []byte {
	p.closeScope()
	p.closeResource()
	request := p.request
	*p = partBuilder{openResource: p.openResource, openScope: p.openScope}
	return request
}

func appendMessage(dst []byte, number protowire.Number, message []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, number, protowire.BytesType), message)
}
