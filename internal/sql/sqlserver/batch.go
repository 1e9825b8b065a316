package sqlserver

import (
	"context"
	"fmt"
	"iter"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// MaxBatchBytes bounds the answers to the executions of a batch, which are held until it has committed.
const MaxBatchBytes = 64 << 20

var errBatchAnswers = &pgtypes.Error{Code: "54000", Message: fmt.Sprintf("the answers to a batch take more than %d bytes; send fewer rows at once", MaxBatchBytes)}

// RunBatch is [Server.Run] for several executions of one write, in their order. It makes the changes of all or of none, and returns
// the outcome of each. If they have a transaction, a failure may leave some changes in that. It returns no outcomes, and no error, for
// an UPDATE or DELETE that needs a worker: its executions must run one by one. It may go through executions several times.
func (s *Server) RunBatch(ctx context.Context, st *sqlstatement.Statement, executions iter.Seq[Binding]) (written []Written, err error) {
	inWorkers := func() (err error) {
		if st.Change == "insert" {
			written, err = s.insertInWorkers(ctx, st, executions)
		}
		return err
	}
	sets, first := s.constantsOfAll(st, executions)
	if sets == nil {
		err = inWorkers()
		return written, err
	}
	counts, err := s.writes.RunBatch(ctx, st.Direct, first.WriteSession(ctx), sets)
	for _, rows := range counts {
		written = append(written, Written{Command: st.Direct.Command, Rows: rows})
	}
	err = OrInWorker(err, inWorkers)
	return written, err
}

// constantsOfAll returns the values of each execution, or nil if one needs a worker.
func (s *Server) constantsOfAll(st *sqlstatement.Statement, executions iter.Seq[Binding]) (sets [][]pgtypes.Value, first Binding) {
	if !st.Direct.ChangesRows() {
		return nil, nil
	}
	for b := range executions {
		values, isDirect := s.constantsOf(st, b)
		if !isDirect {
			return nil, nil
		}
		if first == nil {
			first = b
		}
		sets = append(sets, values)
	}
	return sets, first
}

// batchAttempt is one attempt at storing the rows of several executions together.
type batchAttempt struct {
	attempt *sqlwrite.Attempt
	lease   *sqlpool.Lease // may be nil
	// isFirst is set if no execution has come before, so that this one may read its own table.
	isFirst bool
	// ignoresPending is set if the statement has no ON CONFLICT, and so need not know the earlier rows.
	ignoresPending bool
}

func (s *Server) insertInWorkers(ctx context.Context, st *sqlstatement.Statement, executions iter.Seq[Binding]) (written []Written, _ error) {
	count, hasTransaction := 0, false
	for b := range executions { // a binding may ask a worker for its types, which it must not wait for under a lock
		if _, err := b.ForWorker(ctx); err != nil {
			return nil, err
		}
		count++
		hasTransaction = b.Transaction() != nil
	}
	runAll := func(ctx context.Context, batch *batchAttempt) error {
		written = nil
		size := 0
		for b := range executions {
			outcome, err := s.writeInWorker(ctx, st, b, batch, maxReturnedBytes)
			if err != nil {
				return err
			}
			written = append(written, *outcome)
			size += outcome.Returned.size()
			if size > MaxBatchBytes {
				return errBatchAnswers
			}
		}
		return nil
	}
	if count < 2 || hasTransaction || s.workers == nil {
		err := runAll(ctx, nil)
		return written, err
	}
	lease := s.workers.NewLease()
	err := s.writes.Together(ctx, lease, func(ctx context.Context, attempt *sqlwrite.Attempt) error {
		return runAll(ctx, &batchAttempt{attempt: attempt, lease: lease, ignoresPending: ignoresPending(st)})
	})
	return written, err
}

// ignoresPending reports whether a statement is known to have neither ON CONFLICT nor DuckDB's OR IGNORE or OR REPLACE.
func ignoresPending(st *sqlstatement.Statement) bool {
	t := st.Tokens
	return len(t) > 0 && t.FindOutside("conflict", "ignore", "replace") == ""
}

// forWorker returns what the earlier executions have written.
func (b *batchAttempt) forWorker() (*sqlpool.Batch, error) {
	switch {
	case b.isFirst:
		return nil, nil
	case b.ignoresPending:
		return &sqlpool.Batch{}, nil
	}
	pending, err := b.attempt.PendingRows()
	if pending == nil {
		return &sqlpool.Batch{}, err
	}
	rows, err := encodeParameters(pending)
	return &sqlpool.Batch{Rows: rows}, err
}
