package arrowbatch

import "bytes"

// repeatParser parses a series of batches. Small ones often have the same metadata as the one before, and parsing that costs more
// than their values.
type repeatParser struct {
	message Message // of the last batch

	metadata []byte // of message, if that is uncompressed
	bodySize int
	spans    []byte // the offset and length of each buffer; nil until the metadata repeats
}

// parse replaces the message with that of a verified batch.
func (p *repeatParser) parse(b Batch) error {
	encapsulated, err := b.encapsulated()
	if err != nil {
		return err
	}
	metadata, body, err := decapsulate(encapsulated)
	if err != nil {
		return err
	}
	if p.metadata != nil && len(body) == p.bodySize && int64(b.Header().Rows) == p.message.Rows && bytes.Equal(metadata, p.metadata) {
		p.moveTo(body)
		return nil
	}
	p.metadata, p.spans = nil, nil
	if err := b.parseInto(&p.message); err != nil {
		return err
	}
	if p.message.Codec == None { // otherwise the body has sizes that must be checked
		p.metadata, p.bodySize = metadata, len(body)
	}
	return nil
}

// moveTo points the buffers of the message at the same places in another body.
func (p *repeatParser) moveTo(body []byte) {
	if p.spans == nil {
		p.spans = rootTable(p.metadata).child(messageHeader).vector(batchBuffers, 16)
	}
	for i, buffer := range p.message.buffers {
		if n := len(buffer); n > 0 {
			p.message.buffers[i] = body[le.Uint64(p.spans[16*i:]):][:n:n]
		}
	}
}
