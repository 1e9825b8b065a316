package wal

import (
	"errors"
	"fmt"
)

// WALFencedError is a log that found another writer's object in its next window: a newer epoch of the node has taken
// over. It matches [ErrWALFailed] and [ErrFenced].
type WALFencedError struct {
	// Key is the object's key.
	Key string
	// ByEpoch is the node epoch in the object's header, or -1 if it has none that can be read.
	ByEpoch int64
}

func (e *WALFencedError) Error() string {
	return fmt.Sprintf("write-ahead log was fenced at %q by node epoch %d", e.Key, e.ByEpoch)
}

// Is matches [ErrWALFailed] and [ErrFenced].
func (e *WALFencedError) Is(target error) bool {
	return target == ErrWALFailed || target == ErrFenced
}

// WALGapError is a log that lacks an object which must have existed: one so far behind a later one that its PUT cannot
// have been in flight (WAL-16). [Open] refuses such a log; it writes nothing and deletes nothing.
type WALGapError struct {
	// Want is the key of the missing object, Next that of the next one that exists.
	Want, Next string
}

func (e *WALGapError) Error() string {
	return fmt.Sprintf("write-ahead log has a gap: object %q is missing, but %q exists", e.Want, e.Next)
}

// Errors of a log. Package stream exports them and says what they mean to a caller.
var (
	ErrWALFailed    = errors.New("write-ahead log has failed")
	ErrFenced       = errors.New("node has been taken over")
	ErrClosed       = errors.New("stream is closed")
	ErrOverCapacity = errors.New("write-ahead log is over its capacity")
)
