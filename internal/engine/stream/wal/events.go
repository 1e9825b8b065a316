package wal

import (
	"time"
)

// PutRetriedEvent describes a PUT that will be retried.
type PutRetriedEvent struct {
	Key   string
	Try   int // from 1
	Delay time.Duration
	Err   error
}

// WALDeletedEvent describes WAL objects that were removed.
type WALDeletedEvent struct {
	Keys []string
	Trim int64 // the persisted trim offset that covers them
}

// FailedEvent describes a failure.
type FailedEvent struct {
	Err error
}

// TrimEvents receives what a trimmer does. Fields may be nil.
type TrimEvents struct {
	Deleted      func(WALDeletedEvent)
	DeleteFailed func(FailedEvent)
}
