// Package sqlrows makes rows of the values of INSERT and COPY FROM, which are texts or in the binary format. Each gets the meaning that it has in
// PostgreSQL, or is refused. Only floats and the columns of [Rounding] are rounded. Errors about the input are of type [*pgtypes.Error].
package sqlrows

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
)

// MaxBytes bounds an INSERT of constants, and a row of COPY.
const MaxBytes = 16 << 20

// NotNullViolation is the SQLSTATE of a null in a column that takes none.
const NotNullViolation = "23502"

var codesOfRefusals = map[error]string{
	arrowcast.ErrNull: NotNullViolation, arrowcast.ErrOutOfRange: "22003", arrowcast.ErrLength: "22001", arrowcast.ErrBadText: "22P02",
}

// SQLState returns PostgreSQL's code for a value that a column has refused, and "" for any other error.
func SQLState(err error) string {
	for reason, code := range codesOfRefusals {
		if errors.Is(err, reason) {
			return code
		}
	}
	return ""
}

const (
	batchBytes  = 2 << 20
	rowOverhead = 24 // the bytes of a slice
)

// Builder collects rows. After an error it must not be used again.
type Builder struct {
	columns  []arrow.Field
	schema   *arrow.Schema
	parsers  []Parser
	rowBytes int  // the least that a row takes in memory
	isBinary bool // its parsers explain their own errors
	// paddingBytes is the most that a row grows by when its table pads the columns of char(N).
	paddingBytes int

	cells []byte
	rows  [][]byte // parts of cells, or of its earlier arrays
}

// NewBuilder takes the arguments of [NewParser].
func NewBuilder(columns []arrow.Field, zone *time.Location) *Builder {
	return newBuilder(columns, zone, NewParser)
}

// NewBinaryBuilder is [NewBuilder] for the values of a [BinaryReader], in place of texts.
func NewBinaryBuilder(columns []arrow.Field, zone *time.Location) *Builder {
	b := newBuilder(columns, zone, newBinaryParser)
	b.isBinary = true
	return b
}

func newBuilder(columns []arrow.Field, zone *time.Location, newParser func(arrow.Field, *time.Location) Parser) *Builder {
	b := &Builder{columns: columns, rowBytes: rowOverhead}
	fields := make([]arrow.Field, len(columns))
	for i, column := range columns {
		fields[i] = arrow.Field{Name: column.Name, Type: column.Type, Nullable: column.Nullable}
		b.parsers = append(b.parsers, newParser(column, zone))
		b.rowBytes += rowcodec.NullBytes(column.Type)
		b.paddingBytes += paddedLength(column)
	}
	b.schema = arrow.NewSchema(fields, nil)
	return b
}

// paddedLength returns N for a column of char(N), and otherwise 0.
func paddedLength(column arrow.Field) int {
	declared, _ := arrowcast.DeclaredType(column)
	size, isPadded := strings.CutPrefix(declared, "char(")
	length, err := strconv.Atoi(strings.TrimSuffix(size, ")"))
	if !isPadded || err != nil {
		return 0
	}
	return length
}

// Schema returns the schema of the batches.
func (b *Builder) Schema() *arrow.Schema { return b.schema }

// Append takes a text in UTF-8 for each column, or nil for a null. It keeps none of them.
func (b *Builder) Append(texts [][]byte) (err error) {
	if len(texts) != len(b.columns) {
		return wrongCount(texts, len(b.columns))
	}
	cells := b.cells
	for i, text := range texts {
		switch {
		case text != nil:
			cells, err = b.parsers[i](cells, text)
			if err != nil && b.isBinary {
				return err
			}
			if err != nil {
				return Misfit(b.columns[i], text)
			}
		case b.columns[i].Nullable:
			cells = rowcodec.AppendCell(cells, nil)
		default:
			return errorf(NotNullViolation, "column %q is NOT NULL, but its value is null", b.columns[i].Name)
		}
	}
	b.rows = append(b.rows, cells[len(b.cells):])
	b.cells = cells
	return nil
}

// Misfit returns the error for a text that the [Parser] of a column has refused.
func Misfit(column arrow.Field, text []byte) error {
	return errorf(SQLState(arrowcast.WhyRefused(string(text), column.Type)), "the value %s does not fit column %q, %s", arrowtext.Quote(string(text)), column.Name, describe(column))
}

func wrongCount(texts [][]byte, columns int) error {
	switch {
	case len(texts) != 1:
		return errorf("22P04", "expected %d values, but found %d", columns, len(texts))
	case len(bytes.TrimSpace(texts[0])) == 0:
		return errorf("22P04", "expected %d values, but the line is empty", columns)
	}
	return errorf("22P04", "expected %d values, but %s has no delimiter; check the options FORMAT and DELIMITER", columns, arrowtext.Quote(string(texts[0])))
}

// Size estimates the bytes of the collected rows.
func (b *Builder) Size() int { return len(b.cells) + len(b.rows)*b.rowBytes }

// IsFull reports whether the collected rows are enough for a batch, once they are padded.
func (b *Builder) IsFull() bool { return b.Size()+len(b.rows)*b.paddingBytes >= batchBytes }

// Take removes the collected rows.
func (b *Builder) Take() arrow.RecordBatch {
	batch := rowcodec.Decode(b.schema, b.rows)
	b.cells = b.cells[:0]
	b.rows = b.rows[:0]
	return batch
}

var examples = map[uint32]string{
	pgtype.DateOID: "2026-12-31", pgtype.TimeOID: "23:59:00", pgtype.TimestampOID: "2026-12-31 23:59:00",
	pgtype.TimestamptzOID: "2026-12-31 23:59:00+01", pgtype.IntervalOID: "2 days 01:30:00", pgtype.ByteaOID: `\x00ff`,
}

func describe(column arrow.Field) string {
	oid := pgtypes.Of(column).OID
	switch {
	case oid == pgtype.UUIDOID:
		return "which has the type uuid"
	case oid == pgtype.JSONOID && rowcodec.IsText(column.Type):
		return "which has the type json"
	case examples[oid] != "":
		return fmt.Sprintf("which has the type %s and takes values such as %s", arrowtext.FormatType(column.Type), examples[oid])
	}
	return "which has the type " + arrowtext.FormatType(column.Type)
}

func checkEncoding(text []byte) error {
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return errorf("22021", "the text is not UTF-8, or has a zero byte")
	}
	return nil
}

func errorf(code, format string, args ...any) error {
	return &pgtypes.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}
