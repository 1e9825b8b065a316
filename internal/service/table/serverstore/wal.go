package serverstore

import (
	"context"
	"errors"
	"io/fs"

	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// Opener is [ReadObjects] or [WriteObjects].
type Opener func(ctx context.Context, storeURL string) (objstore.Store, error)

// OpenWAL opens the store in which a data store has its WALs, for a tool. That is the data store itself unless its record names a WAL
// store, which must then be at walURL. The error may be a [*streamhost.WALStoreError]. Closing the result leaves the data store open.
func OpenWAL(ctx context.Context, data objstore.Store, walURL string, open Opener) (objstore.Store, error) {
	record, err := streamhost.ReadWALRecord(ctx, data)
	switch {
	case err != nil:
		return nil, err
	case !record.IsSeparate():
		return borrowed{data}, nil
	case walURL == "":
		return nil, &streamhost.WALStoreError{Record: record}
	}
	wal, err := open(ctx, walURL)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &streamhost.WALStoreError{Record: record, Given: streamhost.PublicURL(walURL)}
	}
	if err != nil {
		return nil, err
	}
	if err := record.Check(ctx, wal); err != nil {
		return nil, errors.Join(err, wal.Close())
	}
	return wal, nil
}

// borrowed is a store that somebody else closes.
type borrowed struct{ objstore.Store }

func (borrowed) Close() error { return nil }
