package inspect

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// fieldKind decides how a key or value is printed.
type fieldKind uint8

const (
	nullField fieldKind = iota
	textField
	binaryField
)

type recordKinds struct{ key, value fieldKind }

// classifyRecords returns the kinds of the records before the first corrupt one. It is a pass of its own, because a value can
// be too large to hold, and its last byte can make it binary.
func classifyRecords(b batch.Batch) (kinds []recordKinds, err error) {
	var text runeChunks
	classify := func(r *batch.StreamedRecord) fieldKind {
		valid := true
		switch size := text.read(r, func(chunk []byte) { valid = valid && utf8.Valid(chunk) }); {
		case size < 0:
			return nullField
		case valid:
			return textField
		}
		return binaryField
	}
	err = b.Stream(batch.Limits{}, func(r *batch.StreamedRecord) bool {
		k := recordKinds{classify(r), classify(r)}
		if _, intact := r.Finish(); intact {
			kinds = append(kinds, k)
		}
		return true
	})
	return kinds, err
}

// runeChunks reads fields in chunks that do not end inside a character.
type runeChunks struct{ held []byte }

func (c *runeChunks) read(r *batch.StreamedRecord, use func(chunk []byte)) (size int) {
	const chunkBytes = 32 << 10
	c.held = c.held[:0]
	size = r.NextField(func(piece []byte) {
		for len(piece) > 0 {
			n := min(len(piece), chunkBytes-len(c.held))
			c.held = append(c.held, piece[:n]...)
			piece = piece[n:]
			if len(c.held) < chunkBytes {
				return
			}
			end := chunkBytes - 1
			for end > chunkBytes-utf8.UTFMax && !utf8.RuneStart(c.held[end]) {
				end--
			}
			use(c.held[:end])
			c.held = append(c.held[:0], c.held[end:]...)
		}
	})
	use(c.held)
	return size
}

// printRecords prints the records that classifyRecords found, at least one: as lines, or as the elements of a JSON array.
func (d *dumper) printRecords(b batch.Batch, kinds []recordKinds) error {
	begin, field := "    %d  time %d", d.printField
	if d.asJSON {
		begin, field = `{"offset":%d,"timestamp":%d`, d.printJSONField
	}
	return b.Stream(batch.Limits{}, func(r *batch.StreamedRecord) bool {
		d.printf(begin, r.Offset, r.Timestamp)
		field(r, "key", kinds[0].key)
		field(r, "value", kinds[0].value)
		kinds = kinds[1:]
		switch headers, _ := r.Finish(); {
		case !d.asJSON:
			d.printf("  %s\n", render.Plural(headers, "header"))
		case len(kinds) > 0:
			d.printf(`,"headers":%d},`, headers)
		default:
			d.printf(`,"headers":%d}`, headers)
		}
		return len(kinds) > 0
	})
}

// printField prints the next field as quoted text, hexadecimal bytes or null.
func (d *dumper) printField(r *batch.StreamedRecord, name string, kind fieldKind) {
	switch kind {
	case nullField:
		d.printf("  %s null", name)
		r.NextField(nil)
	case textField:
		d.printf(`  %s "`, name)
		d.text.read(r, func(chunk []byte) {
			quoted := strconv.Quote(string(chunk))
			d.printf("%s", quoted[1:len(quoted)-1])
		})
		d.printf(`"`)
	case binaryField:
		d.printf("  %s 0x", name)
		digits := hex.NewEncoder(d.out)
		r.NextField(func(piece []byte) { _, _ = digits.Write(piece) })
	}
}

// printJSONField prints the next field as `tidemark consume` does: bytes that are not text go under NAME_base64.
func (d *dumper) printJSONField(r *batch.StreamedRecord, name string, kind fieldKind) {
	switch kind {
	case nullField:
		d.printf(`,"%s":null`, name)
		r.NextField(nil)
	case textField:
		d.printf(`,"%s":"`, name)
		d.text.read(r, func(chunk []byte) { d.printf("%s", innerJSON(string(chunk))) })
		d.printf(`"`)
	case binaryField:
		d.printf(`,"%s":null,"%[1]s_base64":"`, name)
		digits := base64.NewEncoder(base64.StdEncoding, d.out)
		r.NextField(func(piece []byte) { _, _ = digits.Write(piece) })
		_ = digits.Close()
		d.printf(`"`)
	}
}

// innerJSON encodes v without its quotes or braces.
func innerJSON[V string | dumpedBatch](v V) []byte {
	var b bytes.Buffer
	_ = render.NewJSONEncoder(&b).Encode(v) // these types always encode
	return b.Bytes()[1 : b.Len()-len("}\n")]
}

// printf leaves errors to the buffered writer, whose Flush returns the first.
func (d *dumper) printf(format string, args ...any) { _, _ = fmt.Fprintf(d.out, format, args...) }
