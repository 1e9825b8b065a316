package lakefile

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/schema"
)

// FieldIDs returns the field ids of the file's columns.
func (r *Reader) FieldIDs() []int32 {
	root := r.footer.Schema.Root()
	ids := make([]int32, root.NumFields())
	for i := range ids {
		ids[i] = root.Field(i).FieldID()
	}
	return ids
}

// Summary describes the file from its footer. That lacks what a [boundsCheck] finds, so floats and UUIDs get no bounds.
func (r *Reader) Summary() (_ Summary, err error) {
	defer r.describe(&err)
	s := summarize(r.footer, nil)
	s.Bytes = r.object.size
	for leaf := range r.footer.Schema.NumColumns() {
		column := r.footer.Schema.Column(leaf)
		id := int(column.SchemaNode().FieldID())
		m, measured := s.Columns[id]
		isFloat := column.PhysicalType() == parquet.Types.Float || column.PhysicalType() == parquet.Types.Double
		_, isUUID := column.LogicalType().(schema.UUIDLogicalType)
		if measured && (isFloat || isUUID) {
			s.Columns[id] = Metrics{Bytes: m.Bytes, Nulls: m.Nulls, NaNs: -1}
		}
	}
	return s, nil
}

// CheckMetrics returns an error if the footer's statistics contradict the metrics that were recorded for the file. Both are
// used to skip rows, and no checksum covers the footer.
func (r *Reader) CheckMetrics(recorded map[int]Metrics) (err error) {
	defer r.describe(&err)
	stored := summarize(r.footer, nil).Columns
	for id, want := range recorded {
		have, measured := stored[id]
		sameBounds := bytes.Equal(have.Lower, want.Lower) && bytes.Equal(have.Upper, want.Upper)
		if !measured || have.Nulls != want.Nulls || (want.Upper != nil && !sameBounds) {
			return fmt.Errorf("the statistics of field %d differ from those in the manifest", id)
		}
	}
	return nil
}

// CheckColumns decodes some columns of a row group, which verifies the checksums of their pages.
func (r *Reader) CheckColumns(ctx context.Context, group int, ids []int32) error {
	g, err := r.Read(ctx, group, ids)
	for err == nil {
		_, _, err = g.Next()
	}
	if err == io.EOF {
		return nil
	}
	return err
}
