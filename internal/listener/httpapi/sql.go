package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

const (
	maxStatementBytes = 1 << 20
	maxParameters     = 1000
	// A node runs maxStatements at once, and the next waits for statementWait.
	maxStatements = 32
	statementWait = 5 * time.Second
)

// statement is the body of a POST in JSON.
type statement struct {
	Query string `json:"q"`
	// Parameters are strings, numbers, booleans and nulls.
	Parameters []any `json:"params"`
}

func (r *request) getSQL() error {
	out, err := r.newOutput()
	if err != nil {
		return err
	}
	return r.run(r.statementOf(r.query.Get("q")), out)
}

// statementOf takes the parameters from the URL.
func (r *request) statementOf(query string) statement {
	s := statement{Query: query}
	for _, text := range r.query["param"] {
		s.Parameters = append(s.Parameters, text)
	}
	return s
}

// postSQL takes a JSON object or, as Tinybird does, the statement itself. No statement begins with a brace.
func (r *request) postSQL() error {
	out, err := r.newOutput()
	if err != nil {
		return err
	}
	body, err := r.readBody(maxStatementBytes)
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(bytes.TrimLeft(body, jsonSpace), []byte("{")) {
		return r.run(r.statementOf(string(body)), out)
	}
	var s statement
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&s); err != nil {
		return invalid("the body is not an object with q and params: %v", err)
	}
	if decoder.More() || r.query.Has("param") {
		return invalid("a body in JSON is one object, which has all parameters")
	}
	return r.run(s, out)
}

// run answers a statement. It never allows sqlserver to write.
func (r *request) run(s statement, out *output) error {
	if strings.TrimSpace(s.Query) == "" {
		return invalid("the statement is missing; give it as the parameter q of a GET, or as the body of a POST")
	}
	values, err := parameterRow(s.Parameters)
	if err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(r.ctx, statementWait)
	defer cancel()
	if r.server.statements.Acquire(waiting, 1) != nil {
		return refusal(http.StatusServiceUnavailable, "this node is running %d statements already", maxStatements)
	}
	defer r.server.statements.Release(1)
	server := r.o.RemoteSQL
	if admin.IsLocal(r.http) {
		server = r.o.LocalSQL
	}
	query := sqlserver.Query{Text: s.Query}
	if values != nil {
		query, err = server.Bind(r.ctx, query, func(take func(arrow.RecordBatch) error) error { return take(values) })
	}
	if err == nil {
		err = server.Answer(r.ctx, query, sqlserver.ReadOnly, out)
	}
	if errors.Is(err, sqlserver.ErrReadOnly) {
		return refusal(http.StatusForbidden, "SQL over HTTP only reads; send events to /v0/events")
	}
	if err != nil {
		return err
	}
	return out.finish()
}

// parameterRow returns nil without parameters.
func parameterRow(parameters []any) (arrow.RecordBatch, error) {
	if len(parameters) == 0 {
		return nil, nil
	}
	if len(parameters) > maxParameters {
		return nil, invalid("a statement takes at most %d parameters", maxParameters)
	}
	fields := make([]arrow.Field, len(parameters))
	columns := make([]arrow.Array, len(parameters))
	for i, parameter := range parameters {
		column, err := parameterColumn(parameter)
		if err != nil {
			return nil, invalid("parameter %d is not valid: %v", i+1, err)
		}
		columns[i] = column
		fields[i] = arrow.Field{Name: strconv.Itoa(i + 1), Type: column.DataType(), Nullable: true}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, 1), nil
}

func parameterColumn(parameter any) (arrow.Array, error) {
	switch value := parameter.(type) {
	case nil:
		return array.NewNull(1), nil
	case string:
		b := array.NewStringBuilder(memory.DefaultAllocator)
		b.Append(value)
		return b.NewArray(), nil
	case bool:
		return parsed(strconv.FormatBool(value), arrow.FixedWidthTypes.Boolean)
	case json.Number:
		return parsed(value.String(), typeOfNumber(value.String()))
	}
	return nil, errors.New("it is not a string, a number, a boolean or null")
}

// typeOfNumber returns a type that keeps all digits, as SQL does for a constant. Only an exponent makes a float.
func typeOfNumber(text string) arrow.DataType {
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return arrow.PrimitiveTypes.Int64
	}
	if strings.ContainsAny(text, "eE") {
		return arrow.PrimitiveTypes.Float64
	}
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	precision := min(len(whole)+len(fraction), decimal128.MaxPrecision)
	return &arrow.Decimal128Type{Precision: int32(precision), Scale: int32(min(len(fraction), precision))}
}

func parsed(text string, t arrow.DataType) (arrow.Array, error) {
	const name = "value"
	row, err := arrowtext.Row(arrow.NewSchema([]arrow.Field{{Name: name, Type: t}}, nil), []string{name}, []string{text})
	if err != nil {
		return nil, err
	}
	return row.Column(0), nil
}
