package logtablet_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestANewBatchIsTakenOnlyAtItsExpectedOffset(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		submitAt := func(offset int64, sequence int32) error {
			_, err := r.SubmitAt(r.ctx, logtablet.Expectation{First: &offset}, r.batch(7, sequence))
			return err
		}
		require.NoError(t, submitAt(0, 0))
		require.ErrorIs(t, submitAt(0, 1), logtablet.ErrUnexpectedOffset)
		require.NoError(t, submitAt(5, 0), "a retry")
		require.EqualValues(t, 2, r.LogEnd())
	})
}

func TestABatchIsRefusedOnceItsLeaseIsGone(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const source, lease, formerLease = 9, 10, 11
		r.Options.SourceExists = func(id uint64) bool { return id == source || id == lease }
		r.reopen()
		for partition := range int32(3) {
			position := arrowbatch.SourceRange{Partition: partition, First: 0, Last: 1}
			_, err := r.Append(r.ctx, r.sourced(logtablet.Lease(formerLease), position))
			require.ErrorIs(t, err, logtablet.ErrWriterFenced)
			_, err = r.Append(r.ctx, r.sourced(logtablet.Lease(lease), position))
			require.NoError(t, err)
		}
		require.EqualValues(t, 6, r.LogEnd())
	})
}

func TestAMessageIsCompressedBeforeTheWALFrom64KiBOn(t *testing.T) {
	runCompressing(t, alwaysZstd, false, func(r *rig) {
		const limit = 64 << 10
		for length := limit - 64; length <= limit; length += 8 {
			rows := arrowtest.Rows(r.t, schema, fmt.Sprintf(`[1,"%s"]`, strings.Repeat("a", length)))
			m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
			require.NoError(r.t, err)
			require.Equal(r.t, m.Size() >= limit, r.CompressLarge(m, 0).Size() < m.Size(), m.Size())
		}
	})
}
