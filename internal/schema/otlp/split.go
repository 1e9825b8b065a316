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
	// Reason is that of the first.
	Reason error
}

// Split cuts a request in Protobuf into requests of at most maxBytes, and leaves out the items that could not become rows. It fails
// if the request is malformed, or with the error of emit, which may keep each part.
func Split(request []byte, signal Signal, maxBytes int, emit func(part []byte) error) (rejected Rejected, _ error) {
	var part partBuilder
	_, err := eachItem(request, signal, func(it item) error {
		if reason := it.refusal(signal, maxBytes); reason != nil {
			rejected.Rows += int64(max(it.cost.rows, 1))
			if rejected.Reason == nil {
				rejected.Reason = reason
			}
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
	case signalOfItem(it.encoded) != signal:
		return fmt.Errorf("an item is not one of %s: a span needs its times, and a metric its name", signal)
	case it.cost.hasBadTime:
		return errBadTime
	case size > maxBytes:
		return fmt.Errorf("an item has %d bytes with its resource, and the topic's max.message.bytes allows %d", size, maxBytes)
	}
	return checkCost(it.resource.messages+it.scope.messages+it.cost.messages, it.rowBytes())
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
