package streamhost

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// walPlace is where an engine writes its WAL and recovers those of other nodes.
type walPlace struct {
	record WALRecord
	store  objstore.Store
	// isLost says that store is an empty substitute for the record's.
	isLost bool
}

// checkMark fails if the WAL store has been emptied or replaced, which a recovery would take for a WAL without rows.
func (p walPlace) checkMark(ctx context.Context) error {
	if !p.record.IsSeparate() || p.isLost {
		return nil
	}
	return p.record.Check(ctx, p.store)
}

var errWALMoved = errors.New("the write-ahead logs have been moved to another store")

// checkCurrent fails unless a view has the place's record. The record cannot change while a WAL is open. So a check after the command
// that opens a WAL, or that begins its recovery, holds until that WAL is closed.
func (p walPlace) checkCurrent(view *meta.State) error {
	record, err := WALRecordOf(view)
	if err == nil && record != p.record {
		return errWALMoved
	}
	return err
}

// placeOf returns the open store that a record stands for. The caller holds the token.
func (s *Host) placeOf(record WALRecord) walPlace {
	if record.IsSeparate() {
		return walPlace{record: record, store: s.walStore()}
	}
	return walPlace{record: record, store: s.store}
}

// walStore returns nil unless a WAL store is configured and open.
func (s *Host) walStore() objstore.Store {
	if store := s.reachedWAL.Load(); store != nil {
		return *store
	}
	return nil
}

// openWALStore opens and probes the WAL store, if one is configured. The caller holds the token.
func (s *Host) openWALStore(ctx context.Context) error {
	if s.openWAL == nil || s.walStore() != nil {
		return nil
	}
	store, err := s.openWAL(ctx)
	if err != nil {
		return &StoreError{Err: err}
	}
	if !s.probed {
		if err := s.probeWAL(ctx, store); err != nil {
			return errors.Join(err, store.Close())
		}
	}
	store = s.walHealth.watch(store)
	s.reachedWAL.Store(&store)
	return nil
}

// probeWAL is [ProbeWAL], but admits the attached WAL store although it takes no writes for now. It may be full, and only an engine
// frees it.
func (s *Host) probeWAL(ctx context.Context, store objstore.Store) error {
	record, _ := WALRecordOf(s.log.View()) // the callers report one that is unreadable
	probe := func(ctx context.Context, store objstore.Store) error {
		err := objstore.ProbeWAL(ctx, store)
		if objstore.Retriable(err) && record.IsSeparate() && record.Check(ctx, store) == nil {
			return nil
		}
		return err
	}
	if err := probeStore(ctx, store, probe, storeTime); err != nil {
		return &StoreError{Store: store.String(), Err: err}
	}
	return nil
}

// UploadSoon is [stream.Engine.UploadSoon] of the newest engine, if there is one. It does not wait.
func (s *Host) UploadSoon() {
	if engine := s.withdrawal.newest(); engine != nil {
		engine.UploadSoon()
	}
}

// reachWAL is [Host.reach] for the WAL store. It may also return a [*WALStoreError].
func (s *Host) reachWAL(ctx context.Context) error {
	if s.openWAL != nil && s.walStore() == nil {
		done, err := s.take(ctx)
		if err != nil {
			return err
		}
		defer done()
		if err := s.openWALStore(ctx); err != nil {
			return err
		}
	}
	record, err := WALRecordOf(s.log.View())
	if err != nil || !record.IsSeparate() {
		return err
	}
	return record.Check(ctx, s.walStore())
}

// closeWithoutWALStore closes a running engine whose WAL store has been emptied. No recovery reads that store any more, so its writes
// would be acknowledged in vain. The engine's memory has the only copy of some rows, so it is closed only once an upload has worked.
// ctx bounds the wait for that upload, and life the closing.
func (s *Host) closeWithoutWALStore(ctx, life context.Context) error {
	done, err := s.take(ctx)
	if err != nil {
		return err
	}
	defer done()
	if s.engine == nil || s.engine.Err() != nil {
		return nil
	}
	if err := s.engine.Upload(ctx); err != nil {
		return err
	}
	s.logger.Error("the WAL store has been emptied or replaced: this node has uploaded its rows, and refuses writes")
	closing, cancel := context.WithTimeout(life, storeTime)
	defer cancel()
	return s.engine.Close(closing)
}

// checkAttachable fails while other nodes keep this one from attaching its WAL store, and so from running an engine.
func (s *Host) checkAttachable() error {
	view := s.log.View()
	record, err := WALRecordOf(view)
	if err != nil || record.IsSeparate() || s.openWAL == nil {
		return err
	}
	for node := range view.Nodes() {
		if node.WALEpoch >= 0 && node.ID != s.member.Node() {
			return fmt.Errorf("the WAL store %s cannot be used while the process with the id %d has its write-ahead log in the data store: "+
				"stop all processes that use the store, and start them with the same WAL store; one that has crashed counts for some seconds more",
				s.walURL, node.ID)
		}
	}
	return nil
}

// placeWAL returns where the next engine has its WAL. It attaches a configured WAL store that the record does not name yet. The
// caller holds the token.
func (s *Host) placeWAL(ctx context.Context) (walPlace, error) {
	if err := s.openWALStore(ctx); err != nil {
		return walPlace{}, err
	}
	record, err := WALRecordOf(s.log.View())
	if err == nil && !record.IsSeparate() && s.openWAL != nil {
		record, err = s.attachWAL(ctx, record)
	}
	if err != nil {
		return walPlace{}, err
	}
	if record.IsSeparate() && s.openWAL == nil {
		return walPlace{}, &WALStoreError{Record: record}
	}
	return s.placeOf(record), s.saveWALRecord(ctx, record)
}

// attachWAL moves the WALs from the data store to the WAL store. It returns the new record, which may be another node's.
func (s *Host) attachWAL(ctx context.Context, former WALRecord) (WALRecord, error) {
	if shared := s.shared.Load(); shared != nil {
		return former, fmt.Errorf("a WAL store cannot be attached, because %s", shared.warning)
	}
	crashed, err := s.crashedWithOpenWALs(ctx)
	if err != nil {
		return former, err
	}
	if err := s.closeWALs(ctx, s.placeOf(former), crashed); err != nil {
		return former, err
	}
	if err := s.checkAttachable(); err != nil {
		return former, err
	}
	next := WALRecord{Mark: logdir.NewUUID().Hex(), Store: s.walURL}
	if err := stream.Retrying(s.walStore()).Put(ctx, walMarkPrefix+next.Mark, nil); err != nil {
		return former, err
	}
	record, err := s.changeWALRecord(ctx, former, next)
	if err == nil && !record.IsSeparate() {
		err = errWALMoved
	}
	return record, err
}

// crashedWithOpenWALs is [Host.deadLogs] in a cluster, whose nodes try again until one of them holds the lease. A process of the library
// has only one try, so there a missing liveness key is enough. A wrong guess fences a process, and loses nothing.
func (s *Host) crashedWithOpenWALs(ctx context.Context) ([]streamcatalog.NodeID, error) {
	others := s.othersWithOpenWALs()
	if len(others) == 0 || s.log.View().Clustered() {
		return s.deadLogs(), nil
	}
	live, err := s.log.Live(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(others, func(id streamcatalog.NodeID) bool {
		_, isLive := live[int32(id)]
		return isLive
	}), nil
}

// closeWALs fences and recovers this node's WAL and those of some others, and leaves them closed.
func (s *Host) closeWALs(ctx context.Context, place walPlace, others []streamcatalog.NodeID) error {
	if len(others) == 0 && s.logOf(streamcatalog.NodeID(s.member.Node())) < 0 {
		return nil
	}
	engine, err := s.openEngine(ctx, place)
	if err != nil {
		return err
	}
	for _, id := range others {
		if err := engine.Failover(ctx, id); err != nil {
			return errors.Join(err, engine.Close(ctx))
		}
	}
	return engine.Close(ctx)
}

// changeWALRecord replaces a record unless another process has, and returns the current one. It fails while a WAL is open.
func (s *Host) changeWALRecord(ctx context.Context, former, next WALRecord) (WALRecord, error) {
	view := s.log.View()
	if current, err := WALRecordOf(view); err != nil || current != former {
		return current, err
	}
	pair, _ := view.Get(meta.WALStoreKey)
	next.Change = former.Change + 1
	result, err := s.log.Do(ctx, meta.CasKv{Key: meta.WALStoreKey, Expected: pair.Version, Value: next.encode()})
	if err != nil {
		return former, err
	}
	return decodeWALRecord(meta.WALStoreKey, result.Value)
}

// saveWALRecord makes the data store show a record of the metadata: first in the catalog, and then as a copy.
func (s *Host) saveWALRecord(ctx context.Context, record WALRecord) error {
	if record.Change == 0 {
		return nil
	}
	if err := s.catalog.Save(ctx); err != nil {
		return err
	}
	return record.putCopy(ctx, stream.Retrying(s.store))
}
