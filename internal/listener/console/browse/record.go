package browse

import (
	"bytes"
	"encoding/hex"
	"unicode/utf8"
)

// Record is a record for display.
type Record struct {
	Partition   int32    `json:"partition"`
	Offset      int64    `json:"offset"`
	Timestamp   int64    `json:"timestamp"`
	Key         *Bytes   `json:"key"`
	Value       *Bytes   `json:"value"`
	Headers     []Header `json:"headers"`
	HeaderCount int      `json:"header_count"`
	Outcome     Outcome  `json:"transaction,omitempty"`
}

// Outcome says what became of a record's transaction. It is empty for a record that consumers of committed records get.
type Outcome string

// The outcomes.
const (
	Aborted Outcome = "aborted"
	// Pending means that the transaction is open, or that it lies behind an open one, where a fetch does not tell how it has ended.
	Pending Outcome = "pending"
)

// Header is a record header for display.
type Header struct {
	Key   *Bytes `json:"key"`
	Value *Bytes `json:"value"`
}

// Bytes is the beginning of a key or value; nil is null.
type Bytes struct {
	Data      string `json:"data"`
	Hex       bool   `json:"hex,omitempty"`
	Size      int    `json:"size"`
	Truncated bool   `json:"truncated,omitempty"`
	// SchemaID and Format are set if Data is the JSON of what a schema has decoded. Size is still that of the stored bytes.
	SchemaID int32  `json:"schema_id,omitempty"`
	Format   string `json:"format,omitempty"`
	// Error says why the bytes do not fit the schema that they name.
	Error string `json:"error,omitempty"`
}

// Show copies about limit bytes each of a record's key, value and headers.
func Show(partition int32, r Decoded, outcome Outcome, limit int) *Record {
	shown := &Record{partition, r.Offset, r.Timestamp, r.key.show(limit), r.value.show(limit), []Header{}, len(r.Headers), outcome}
	for i := 0; i < len(r.Headers) && limit > 0; i++ {
		h := r.Headers[i]
		shown.Headers = append(shown.Headers, Header{show([]byte(h.Key), limit), show(h.Value, limit)})
		limit -= len(h.Key) + len(h.Value) + 64
	}
	return shown
}

func show(data []byte, limit int) *Bytes {
	if data == nil {
		return nil
	}
	end := min(limit, len(data))
	for end < len(data) && end < limit+utf8.UTFMax && !utf8.RuneStart(data[end]) {
		end++
	}
	b, head := &Bytes{Size: len(data), Truncated: end < len(data)}, data[:end]
	b.Hex = isBinary(head)
	b.Data = string(head)
	if b.Hex {
		b.Data = hex.EncodeToString(head)
	}
	return b
}

// isBinary reports whether data is shown in hex.
func isBinary(data []byte) bool {
	return !utf8.Valid(data) || bytes.ContainsFunc(data, func(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' && r != 0x1b })
}
