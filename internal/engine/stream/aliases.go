package stream

import (
	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
)

// WALFencedError is a log that found another writer's object in its next window: a newer epoch of the node has taken
// over. It matches [ErrWALFailed] and [ErrFenced].
type WALFencedError = wal.WALFencedError

// WALGapError is a log that lacks an object which must have existed: one so far behind a later one that its PUT cannot
// have been in flight (WAL-16). [Open] refuses such a log; it writes nothing and deletes nothing.
type WALGapError = wal.WALGapError

// PutRetriedEvent describes a PUT that will be retried.
type PutRetriedEvent = wal.PutRetriedEvent

// WALDeletedEvent describes WAL objects that were removed.
type WALDeletedEvent = wal.WALDeletedEvent

// FailedEvent describes a failure.
type FailedEvent = wal.FailedEvent

// StoreRetriedEvent describes a call of a store that failed temporarily and will be retried.
type StoreRetriedEvent = storeretry.StoreRetriedEvent

// DiscontinuityError is a record that does not begin where its stream ended in the log cache (LC-2). It is a defect of
// the engine, which accepts no appends after it.
type DiscontinuityError = cache.DiscontinuityError
