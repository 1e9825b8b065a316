package sqlserver

import (
	"bytes"
	"context"
	"errors"
	"regexp"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// duckDBView matches the names of DuckDB's own views, which only a worker has.
var duckDBView = regexp.MustCompile(`(?i)^(system\.)?(information_schema\.|pg_catalog\.|duckdb_|pg_|sqlite_)`)

var errWorkersOff = sqlpool.ErrOff

// hasNoWorker reports whether a statement failed before it began, because workers are off or cannot start.
func hasNoWorker(err error) bool {
	_, cannotStart := errors.AsType[*sqlpool.StartError](err)
	_, isExplained := errors.AsType[noWorkerError](err)
	return cannotStart || isExplained || errors.Is(err, errWorkersOff)
}

// noWorkerError tells a user why a statement needs a worker, and why there is none.
type noWorkerError struct{ err error }

func (e noWorkerError) Error() string { return e.err.Error() }
func (e noWorkerError) Unwrap() error { return e.err }

// needsWorker says why the server does not answer a statement by itself.
type needsWorker struct {
	reason error // nil if it could
	// isFinal makes the reason the whole error if there is no worker.
	isFinal bool
	// ordered is set if the server may still answer, depending on the rows.
	ordered *ordered
}

// refusal adds the reason to an error which says that there is no worker.
func (n *needsWorker) refusal(err error) error {
	switch {
	case !hasNoWorker(err):
		return err
	case n.isFinal:
		return n.reason
	case errors.Is(err, errWorkersOff):
		return noWorkerError{invalid("%.400v. Other SQL is off on this server: start it with --sql, or use db.sql in the Python package", n.reason)}
	}
	return noWorkerError{invalid("%.400v. Other SQL needs a worker. %v", n.reason, err)}
}

// describeStatement asks a worker, and gives a write the schema of its count or of its RETURNING.
func (s *Server) describeStatement(ctx context.Context, statement sqlpool.Statement) (sqlpool.Description, error) {
	if s.workers == nil {
		return sqlpool.Description{}, errWorkersOff
	}
	d, err := s.workers.Describe(ctx, statement)
	if err != nil || d.Write == nil {
		return d, err
	}
	request, err := parseWrite(d.Write)
	d.Result = resultOfWrite(request.Command)
	if err == nil && request.Returning != nil {
		d.Result, err = arrowbatch.DecodeSchema(request.Returning)
	}
	return d, err
}

// OrInWorker returns err, unless that is a [*sqlwrite.DeclinedError] and inWorker finds a worker for the statement.
func OrInWorker(err error, inWorker func() error) error {
	declined, isDeclined := errors.AsType[*sqlwrite.DeclinedError](err)
	if !isDeclined {
		return err
	}
	if err := inWorker(); !hasNoWorker(err) {
		return err
	}
	return declined.Reason
}

// DescribeInWorker returns the schemas of a statement that only a worker may answer.
func (s *Server) DescribeInWorker(ctx context.Context, st sqlpool.Statement) (sqlpool.Description, error) {
	d, err := s.describeStatement(ctx, st)
	return d, s.explainNoWorker(ctx, st.Query, err)
}

// explainNoWorker adds to an error which says that there is no worker why the statement needs one.
func (s *Server) explainNoWorker(ctx context.Context, query string, err error) error {
	if !hasNoWorker(err) {
		return err
	}
	_, beyond, _ := s.analyze(ctx, Query{Text: query}) // only for a better reason
	if beyond == nil || beyond.reason == nil {
		beyond = &needsWorker{reason: invalid(sqlquery.Supported)}
	}
	return beyond.refusal(err)
}

// clientOutput gives a worker's result the types of [clientTypes].
type clientOutput struct {
	ctx  context.Context
	out  Output
	send func(arrow.RecordBatch) error
}

func (o *clientOutput) Begin(schema *arrow.Schema) (err error) {
	if o.send, err = toClientTypes(o.ctx, schema, o.out.Send); err != nil {
		return err
	}
	return o.out.Begin(clientTypes(o.ctx, schema))
}

func (o *clientOutput) Send(rows arrow.RecordBatch) error { return o.send(rows) }

// encodeParameters returns values as an IPC stream.
func encodeParameters(values arrow.RecordBatch) ([]byte, error) {
	var encoded bytes.Buffer
	writer := ipc.NewWriter(&encoded, ipc.WithSchema(values.Schema()))
	if err := errors.Join(writer.Write(values), writer.Close()); err != nil {
		return nil, invalid("the parameters cannot be encoded: %v", err)
	}
	return encoded.Bytes(), nil
}
