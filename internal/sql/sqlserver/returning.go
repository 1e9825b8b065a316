package sqlserver

import (
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

const (
	// maxReturnedBytes bounds the rows of RETURNING, which are held until the statement has committed.
	maxReturnedBytes = 16 << 20
	// maxTicketBytes bounds them for a driver, which gets them in its ticket.
	maxTicketBytes = 1 << 20
)

// returnedRows has the rows of RETURNING as Arrow's messages.
type returnedRows struct {
	Schema  []byte      `json:"schema"`
	Batches [][2][]byte `json:"batches"` // the metadata and the body of each

	schema    *arrow.Schema
	bytesLeft int
}

// newReturnedRows takes [workerWrite.Returning], and the schema of the worker's rows.
func newReturnedRows(returning []byte, rows *arrow.Schema, maxBytes int) (*returnedRows, error) {
	named, err := arrowbatch.DecodeSchema(returning)
	if err != nil || named.NumFields() > rows.NumFields() {
		return nil, errors.New("the SQL worker sent an invalid RETURNING")
	}
	fields := rows.Fields()[rows.NumFields()-named.NumFields():]
	for i := range fields {
		fields[i].Name = named.Field(i).Name
		fields[i].Metadata = named.Field(i).Metadata
	}
	schema := arrow.NewSchema(fields, nil)
	return &returnedRows{Schema: arrowbatch.SchemaMetadata(schema), schema: schema, bytesLeft: maxBytes}, nil
}

func (r *returnedRows) add(rows arrow.RecordBatch) error {
	columns := rows.Columns()[int(rows.NumCols())-r.schema.NumFields():]
	m, err := arrowbatch.NewMessage(array.NewRecordBatch(r.schema, columns, rows.NumRows()), arrowbatch.None)
	if err != nil {
		return err
	}
	r.bytesLeft -= m.Size()
	if r.bytesLeft < 0 {
		return invalid("RETURNING may give %d bytes, or %d to a driver of Flight SQL; return fewer columns, or change fewer rows at once",
			maxReturnedBytes, maxTicketBytes)
	}
	r.Batches = append(r.Batches, [2][]byte{m.Metadata(), slices.Concat(m.Body()...)})
	return nil
}

// send checks the messages, since they may come from a client's ticket.
func (r *returnedRows) send(out Output) error {
	decoder, err := arrowbatch.NewStreamDecoder(r.Schema)
	if err != nil {
		return err
	}
	if err := out.Begin(decoder.Schema()); err != nil {
		return err
	}
	for _, batch := range r.Batches {
		m, err := arrowbatch.ParseMessage(batch[0], batch[1])
		if err != nil {
			return err
		}
		if m.DecodedSize() > maxReturnedBytes {
			return arrowbatch.ErrTooLarge
		}
		rows, err := decoder.Decode(m)
		if err == nil && rows != nil {
			err = out.Send(rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// size returns the bytes of the rows. It may be called on nil.
func (r *returnedRows) size() (bytes int) {
	if r == nil {
		return 0
	}
	for _, batch := range r.Batches {
		bytes += len(batch[0]) + len(batch[1])
	}
	return bytes
}
