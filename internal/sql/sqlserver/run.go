package sqlserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// ErrReadOnly refuses a statement that writes, before it has stored anything, if its access is [ReadOnly].
var ErrReadOnly = sqlpool.ErrReadOnly

// Access says whether a statement may write, with the rights of the session in its context. The caller must not repeat a write that
// has failed, since that may have stored rows.
type Access int

const (
	// ReadOnly refuses a write with [ErrReadOnly].
	ReadOnly Access = iota
	// ReadOrWrite takes any statement.
	ReadOrWrite
	// WriteOnly refuses a query.
	WriteOnly
)

// Output receives the result of a query. Its errors end the query.
type Output interface {
	// Begin is called once, before the rows.
	Begin(schema *arrow.Schema) error
	Send(rows arrow.RecordBatch) error
}

// Producer computes a result while it sends it. It ends when ctx does, or with the first error of out.
type Producer func(ctx context.Context, out Output) error

// Binding gives a statement the values of its parameters and the settings of its client, in the form that each way of running it needs.
type Binding interface {
	// Constants returns the values for a write without a worker. It reports false if only a worker can read them.
	Constants() (_ []pgtypes.Value, ok bool)
	// WriteSession returns the settings for such a write.
	WriteSession(context.Context) sqlwrite.Session
	// Transaction returns what holds the rows of a write until a later commit, or nil. [Binding.WriteSession] must have it too.
	Transaction() *sqlwrite.Transaction
	// Select answers a simple selection. It returns the zero Result if the statement needs a worker.
	Select(context.Context) (Result, error)
	// ForWorker returns the request for a worker.
	ForWorker(context.Context) (sqlpool.Statement, error)
}

// Result is the answer to a statement. Either Written, Rows or Stream is set.
type Result struct {
	// Written is the outcome of a write, whose change is durable unless it has a transaction.
	Written *Written
	// Rows is a whole result, whose columns Schema describes.
	Rows   arrow.RecordBatch
	Schema *arrow.Schema
	// Stream runs the statement when it is called. With [ReadOrWrite], that may turn out to be a write.
	Stream Producer

	// prefersWorker says that Stream may select other rows than DuckDB, so it is used only if there is no worker.
	prefersWorker bool
}

// Send gives a result to out. A write sends the rows of its RETURNING, or else its count.
func (r Result) Send(ctx context.Context, out Output) error {
	switch {
	case r.Written != nil:
		return r.Written.Send(ctx, out)
	case r.Stream != nil:
		return r.Stream(ctx, out)
	}
	converted := clientOutput{ctx: ctx, out: out}
	if err := converted.Begin(r.Schema); err != nil || r.Rows.NumRows() == 0 {
		return err
	}
	return converted.Send(r.Rows)
}

// Run runs a statement for the session of ctx. It starts no goroutine for a lookup or a write of constants. With [WriteOnly], the result
// has Written.
func (s *Server) Run(ctx context.Context, st *sqlstatement.Statement, b Binding, access Access) (Result, error) {
	return s.run(ctx, st, b, access, maxReturnedBytes)
}

// run refuses a statement whose RETURNING gives more than maxReturned bytes.
func (s *Server) run(ctx context.Context, st *sqlstatement.Statement, b Binding, access Access, maxReturned int) (Result, error) {
	values, isDirect := s.constantsOf(st, b)
	if isDirect && access == ReadOnly {
		return Result{}, ErrReadOnly
	}
	if isDirect {
		session := b.WriteSession(ctx)
		session.Parameters = values
		rows, err := s.writes.Run(ctx, st.Direct, session)
		written := &Written{Command: st.Direct.Command, Rows: rows}
		if !st.IsLong {
			err = OrInWorker(err, func() (err error) {
				written, err = s.writeInWorker(ctx, st, b, nil, maxReturned)
				return err
			})
		}
		return Result{Written: written}, err
	}
	if access == WriteOnly {
		written, err := s.writeInWorker(ctx, st, b, nil, maxReturned)
		return Result{Written: written}, err
	}
	selected, err := b.Select(ctx)
	if err != nil || selected.Rows != nil || (selected.Stream != nil && !selected.prefersWorker) {
		return selected, err
	}
	request, err := b.ForWorker(ctx)
	if err != nil {
		return Result{}, err
	}
	return Result{Stream: func(ctx context.Context, out Output) error {
		err := s.runInWorker(ctx, request, access, out)
		if selected.Stream != nil && hasNoWorker(err) {
			return selected.Stream(ctx, out)
		}
		return s.explainNoWorker(ctx, request.Query, err)
	}}, nil
}

// constantsOf returns the values of a statement's parameters, if it writes without a worker.
func (s *Server) constantsOf(st *sqlstatement.Statement, b Binding) (_ []pgtypes.Value, isDirect bool) {
	if st.Direct == nil || s.writes == nil {
		return nil, false
	}
	values, ok := b.Constants()
	return values, ok && len(values) >= st.Direct.Parameters
}

// runInWorker sends the rows of a query, or the result of a write.
func (s *Server) runInWorker(ctx context.Context, request sqlpool.Statement, access Access, out Output) error {
	if s.workers == nil {
		return errWorkersOff
	}
	converted := &clientOutput{ctx: ctx, out: out}
	if access == ReadOnly {
		return s.workers.Run(ctx, request, converted)
	}
	written, err := s.runOrWrite(ctx, request, nil, converted, maxReturnedBytes)
	if err != nil || written == nil {
		return err
	}
	return written.Send(ctx, out)
}

// writeInWorker refuses a query. batch may be nil.
func (s *Server) writeInWorker(ctx context.Context, st *sqlstatement.Statement, b Binding, batch *batchAttempt, maxReturned int) (*Written, error) {
	request, err := b.ForWorker(ctx)
	if err != nil {
		return nil, err
	}
	var written *Written
	switch transaction := b.Transaction(); {
	case s.workers == nil:
		err = errWorkersOff
	case transaction == nil:
		written, err = s.runOrWrite(ctx, request, batch, noQuery{}, maxReturned)
	default:
		next := batchAttempt{isFirst: transaction.IsEmpty(), ignoresPending: ignoresPending(st)}
		err = transaction.Run(ctx, func(ctx context.Context, attempt *sqlwrite.Attempt) (err error) {
			next.attempt = attempt
			written, err = s.runOrWrite(ctx, request, &next, noQuery{}, maxReturned)
			return err
		})
	}
	return written, s.explainNoWorker(ctx, request.Query, err)
}
