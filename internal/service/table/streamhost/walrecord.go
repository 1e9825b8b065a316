package streamhost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// The WALs are in the data store unless a record names a WAL store. The record in the metadata decides. Its copy in the data store
// is for those who have no metadata, and is stored before any WAL object is written under that record.
//
//	metadata     streams/wal-store             the record, as JSON
//	data store   tidemark-wal-store/CHANGE     a copy of each record; CHANGE has 20 digits
//	data store   tidemark-catalog/wal-store    empty; shows a listing of the catalog that there are copies
//	WAL store    tidemark-wal-mark/MARK        empty
//
// None of these objects is ever deleted, or replaced by other content.
const (
	walRecordPrefix  = "tidemark-wal-store/"
	walHintKey       = storecatalog.Prefix + "wal-store"
	walMarkPrefix    = "tidemark-wal-mark/"
	walRecordVersion = 1
)

// WALRecord says where a cluster's WALs are. The zero value stands for a cluster that never had a WAL store.
type WALRecord struct {
	Version int `json:"v"`
	// Change is higher than that of all earlier records.
	Change uint64 `json:"change"`
	// Mark names an object that only the WAL store has. It is empty if the WALs are in the data store.
	Mark string `json:"mark,omitempty"`
	// Store is the URL, without secrets, that the WAL store had when it was attached. It is only for messages.
	Store string `json:"store,omitempty"`
}

// IsSeparate reports whether the WALs have a store of their own.
func (r WALRecord) IsSeparate() bool { return r.Mark != "" }

func (r WALRecord) encode() []byte {
	r.Version = walRecordVersion
	value, _ := json.Marshal(r) // plain data
	return value
}

func decodeWALRecord(key string, value []byte) (r WALRecord, err error) {
	if err := json.Unmarshal(value, &r); err != nil {
		return r, fmt.Errorf("the record of the WAL store, %s, is damaged: %w", key, err)
	}
	if r.Version != walRecordVersion {
		return r, fmt.Errorf("the record of the WAL store, %s, has version %d, and this build reads version %d", key, r.Version, walRecordVersion)
	}
	return r, nil
}

// WALRecordOf returns the record in a state of the metadata.
func WALRecordOf(state *meta.State) (WALRecord, error) {
	pair, exists := state.Get(meta.WALStoreKey)
	if !exists {
		return WALRecord{}, nil
	}
	return decodeWALRecord(meta.WALStoreKey, pair.Value)
}

// ReadWALRecord returns the newest copy in a data store. Every WAL that needs recovery is where it says.
func ReadWALRecord(ctx context.Context, data objstore.Store) (WALRecord, error) {
	copies, err := objstore.ListAll(ctx, data.List, walRecordPrefix)
	if err != nil || len(copies) == 0 {
		return WALRecord{}, err
	}
	newest := ""
	for _, object := range copies {
		newest = max(newest, object.Key)
	}
	value, err := data.Get(ctx, newest)
	if err != nil {
		return WALRecord{}, err
	}
	return decodeWALRecord(newest, value)
}

// putCopy stores a record that the catalog has. Only one record with its number gets that far, so the PUT may be repeated at any time.
func (r WALRecord) putCopy(ctx context.Context, data objstore.Store) error {
	if err := data.Put(ctx, walHintKey, nil); err != nil {
		return err
	}
	return data.Put(ctx, fmt.Sprintf("%s%020d", walRecordPrefix, r.Change), r.encode())
}

// ResetWALRecord returns the command for rebuilt metadata that lacks the newest record, and whose WALs are all closed. It puts the WALs
// into the data store, from where the next start can attach a WAL store again.
func ResetWALRecord(newest WALRecord) meta.Command {
	return meta.PutKv{Key: meta.WALStoreKey, Value: WALRecord{Change: newest.Change + 1}.encode()}
}

// ErrWALStore is matched by every [*WALStoreError].
var ErrWALStore = errors.New("wrong WAL store")

// WALStoreError says that the store which was given for the WALs, or the lack of one, contradicts the record.
type WALStoreError struct {
	Record WALRecord
	Given  string // without secrets; empty for none
}

func (e *WALStoreError) Error() string {
	const advice = "; if that store is permanently lost, run 'tidemark wal detach --lost'"
	switch {
	case !e.Record.IsSeparate():
		return fmt.Sprintf("the write-ahead log is in the data store, and not in the WAL store %s", e.Given)
	case e.Given == "":
		return fmt.Sprintf("the write-ahead log is in the WAL store %s, which was not given: add --wal-store, or Options.WAL in the library%s",
			e.Record.Store, advice)
	}
	return fmt.Sprintf("the write-ahead log is in the WAL store %s, and %s is empty or another store: it lacks the object %s%s",
		e.Record.Store, e.Given, walMarkPrefix+e.Record.Mark, advice)
}

// Unwrap returns [ErrWALStore].
func (e *WALStoreError) Unwrap() error { return ErrWALStore }

// Check returns a [*WALStoreError] unless a store is the record's WAL store. For a record that names none, the store must be nil.
func (r WALRecord) Check(ctx context.Context, wal objstore.Store) error {
	switch {
	case wal == nil && !r.IsSeparate():
		return nil
	case wal == nil:
		return &WALStoreError{Record: r}
	case !r.IsSeparate():
		return &WALStoreError{Record: r, Given: wal.String()}
	}
	_, err := wal.Head(ctx, walMarkPrefix+r.Mark)
	if errors.Is(err, objstore.ErrNotFound) {
		return &WALStoreError{Record: r, Given: wal.String()}
	}
	return err
}

// MayHaveWALStore reports whether a surveyed store has ever had a WAL store.
func MayHaveWALStore(survey storecatalog.Survey) bool { return survey.MayHave(walHintKey) }

// AdmitWALStore refuses a WAL store, or nil for none, that contradicts the copy of the record or lacks a required feature. It needs no
// metadata, so a process can call it before it fences another.
func AdmitWALStore(ctx context.Context, data, wal objstore.Store) error {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	record, err := ReadWALRecord(ctx, stream.Retrying(data))
	switch {
	case err != nil:
		return err
	case wal == nil:
		return record.Check(ctx, nil)
	case !record.IsSeparate():
		return ProbeWAL(ctx, wal)
	}
	if err := record.Check(ctx, stream.Retrying(wal)); err != nil {
		return err
	}
	// It was probed when it was attached, but its objects may have been copied to a provider without put-if-absent since.
	// One that takes no writes for now may be full, and only an engine frees it.
	if err := wal.PutIfAbsent(ctx, walMarkPrefix+record.Mark, nil); errors.Is(err, objstore.ErrExists) || objstore.Retriable(err) {
		return nil
	}
	return ProbeWAL(ctx, wal)
}
