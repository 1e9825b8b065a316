package compact_test

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// Callers choose a Kafka error code by the class, so an error in two classes would get either.
func TestEveryErrorHasOneClassAndNamesItsPlace(t *testing.T) {
	classes := []error{
		logerr.ErrStorage, logerr.ErrTryAgain, logerr.ErrOffsetOutOfRange, logerr.ErrOffsetMismatch, logerr.ErrInvalidArgument, logerr.ErrInvalidBatch, logerr.ErrFenced, logerr.ErrClosed,
		logerr.ErrOutOfOrderSequence, logerr.ErrInvalidProducerEpoch, logerr.ErrInvalidTransactionState, logerr.ErrCoordinatorFenced,
	}
	for _, c := range []struct {
		err, class error
		place      string
		damaged    bool
	}{
		{&logerr.IOError{Op: logerr.OpSync, Path: "a.log", Err: fs.ErrPermission}, logerr.ErrStorage, "sync a.log", false},
		{&logerr.ReadError{Path: "a.log", Position: 7}, logerr.ErrStorage, "a.log at position 7", false},
		{&logerr.CorruptionError{Path: "a.log", Position: 7, Reason: "torn"}, logerr.ErrStorage, "a.log is corrupt at position 7: torn", true},
		{&logerr.CorruptionError{Want: "1", Got: "2"}, logerr.ErrStorage, "want 1, got 2", true},
		{&logerr.ChecksumError{Path: "a.log", Position: 7}, logerr.ErrStorage, "a.log: batch at position 7", false},
		{&logerr.UnsupportedVersionError{Path: "a.snapshot", Found: 7}, logerr.ErrStorage, "a.snapshot has version 7", true},
		{&logerr.SegmentNameError{Name: "a.log"}, logerr.ErrStorage, `"a.log"`, false},
		{&logerr.IndexFullError{Path: "a.index"}, logerr.ErrStorage, "a.index", false},
		{&logerr.BatchError{Offset: 7}, logerr.ErrInvalidBatch, "offset 7", false},
		{&logerr.OffsetTooLowError{Requested: 7}, logerr.ErrOffsetOutOfRange, "offset 7", false},
		{&logerr.OffsetBelowLocalStartError{Requested: 7}, logerr.ErrOffsetOutOfRange, "offset 7", false},
		{&logerr.OffsetMismatchError{Actual: 7, Expected: 8}, logerr.ErrOffsetMismatch, "offset 7, expected 8", false},
		{&logerr.ArgumentError{Argument: "offset", Value: 7}, logerr.ErrInvalidArgument, "offset 7", false},
		{&logerr.OutOfOrderSequenceError{ProducerID: 7}, logerr.ErrOutOfOrderSequence, "producer 7", false},
		{&logerr.ProducerEpochError{ProducerID: 7}, logerr.ErrInvalidProducerEpoch, "producer 7", false},
		{&logerr.TransactionStateError{ProducerID: 7}, logerr.ErrInvalidTransactionState, "producer 7", false},
		{&logerr.CoordinatorEpochError{ProducerID: 7}, logerr.ErrCoordinatorFenced, "producer 7", false},
	} {
		wrapped := fmt.Errorf("open: %w", c.err)
		for _, class := range classes {
			require.Equal(t, class == c.class, errors.Is(wrapped, class), "%T as %v", c.err, class)
		}
		require.ErrorContains(t, wrapped, c.place)
		require.Equal(t, c.damaged, logerr.Damaged(wrapped), "%T", c.err)
	}
}

func TestTheCauseCanBeMatched(t *testing.T) {
	for _, err := range []error{&logerr.IOError{Err: fs.ErrPermission}, &logerr.ReadError{Err: fs.ErrPermission}, &logerr.BatchError{Err: fs.ErrPermission}} {
		require.ErrorIs(t, err, fs.ErrPermission)
	}
}
