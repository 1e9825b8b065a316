package sqlwrite

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// ActionReadConstants takes [Constants] and returns [ConstantValues]. SQL workers and the Python package call it.
const ActionReadConstants = "read_constants"

// Constants are the values that a statement assigns to columns, as _engine/write/constants.py finds them.
type Constants struct {
	// Name is the name of the table.
	Name string `json:"name"`
	// Constants has the SQL of the values, by their columns. Some may be other expressions.
	Constants map[string][]string `json:"constants"`
	// Parameters are the values of $1, $2 and so on.
	Parameters []ConstantParameter `json:"parameters"`
	// Zone is the time zone of the times without an offset.
	Zone       string `json:"zone"`
	IsPostgres bool   `json:"is_postgres"`
	// RoundsNumbers is [Session.RoundsNumbers].
	RoundsNumbers bool `json:"rounds"`
}

// ConstantParameter is a [pgtypes.Value] as a worker has got it.
type ConstantParameter struct {
	OID        uint32  `json:"oid"`
	Text       *string `json:"text"` // nil for a null
	IsInferred bool    `json:"is_inferred"`
}

// ConstantValues has either values or a refusal.
type ConstantValues struct {
	// Values is an Arrow IPC stream, whose columns have the values in the order of [Constants]. A null stands for one that DuckDB is to compute.
	Values   []byte `json:"values,omitempty"`
	Refusal  string `json:"refusal,omitempty"`
	SQLState string `json:"sqlstate,omitempty"`
}

// ReadConstants gives the constants of a statement that DuckDB runs the values that they have in a statement without a worker.
// It needs the right to describe the table.
func (s *Service) ReadConstants(ctx context.Context, c Constants) (ConstantValues, error) {
	t, err := s.table(ctx, c.Name)
	if err != nil {
		return ConstantValues{}, err
	}
	rows, err := c.read(arrowcast.WithExtensions(t.Newest().Schema).Fields())
	if refusal, isRefused := errors.AsType[*pgtypes.Error](err); isRefused {
		return ConstantValues{Refusal: refusal.Message, SQLState: refusal.Code}, nil
	}
	if err != nil {
		return ConstantValues{}, err
	}
	var encoded bytes.Buffer
	writer := ipc.NewWriter(&encoded, ipc.WithSchema(rows.Schema()))
	if err := errors.Join(writer.Write(rows), writer.Close()); err != nil {
		return ConstantValues{}, err
	}
	return ConstantValues{Values: encoded.Bytes()}, nil
}

// read takes all columns of the table.
func (c Constants) read(all []arrow.Field) (arrow.RecordBatch, error) {
	var names []name
	count := 0
	for _, column := range slices.Sorted(maps.Keys(c.Constants)) {
		names = append(names, name{text: column})
		count = max(count, len(c.Constants[column]))
	}
	columns, err := selectColumns(all, names)
	if err != nil {
		return nil, err
	}
	zone, err := (&arrow.TimestampType{TimeZone: c.Zone}).GetZone() // which also takes an offset
	if err != nil && slices.ContainsFunc(columns, hasTimestamps) {
		return nil, invalidAs("22023", "the server does not know the time zone %.50q; use a name such as Europe/Berlin", c.Zone)
	}
	if c.RoundsNumbers {
		columns = sqlrows.Rounding(columns)
	}
	for i := range columns {
		columns[i].Nullable = true
	}
	b := newBinder(columns, zone, c.IsPostgres)
	b.parameters = c.parameterValues()
	builder := sqlrows.NewBuilder(columns, zone)
	texts := make([][]byte, len(columns))
	for row := range count {
		for i, column := range names {
			texts[i] = nil
			if written := c.Constants[column.text]; row < len(written) {
				if texts[i], err = b.textOfSQL(written[row], i); err != nil {
					return nil, err
				}
			}
		}
		if err := builder.Append(texts); err != nil {
			return nil, err
		}
		if builder.Size() > maxInsertedBytes {
			return nil, errManyRows
		}
	}
	rows := builder.Take()
	return array.NewRecordBatch(arrow.NewSchema(columns, nil), rows.Columns(), rows.NumRows()), nil
}

func hasTimestamps(column arrow.Field) bool {
	if list, isList := column.Type.(arrow.ListLikeType); isList {
		return hasTimestamps(list.ElemField())
	}
	return column.Type.ID() == arrow.TIMESTAMP
}

func (c Constants) parameterValues() []pgtypes.Value {
	values := make([]pgtypes.Value, len(c.Parameters))
	for i, p := range c.Parameters {
		values[i] = pgtypes.Value{OID: p.OID, IsNull: p.Text == nil, IsInferred: p.IsInferred}
		if p.Text != nil {
			values[i].Text = *p.Text
		}
	}
	return values
}

// textOfSQL returns a text that fits a column, or nil for a null and for what DuckDB is to compute.
func (b *binder) textOfSQL(sql string, column int) ([]byte, error) {
	p := newParser(sql, b.isPostgres)
	c := p.constant()
	p.end()
	isConstant := p.err == nil && c.parameter <= len(b.parameters)
	if !isConstant {
		return nil, nil
	}
	return b.check(c, column)
}
