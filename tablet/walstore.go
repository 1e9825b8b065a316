package tablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// WALStore is a store for the write-ahead log alone, such as a local disk or a bucket with faster PUTs. An append then waits only for
// that store, and its rows are only as durable as that store until they are uploaded, usually within a minute. The zero value is none.
//
// The first [Open] with one attaches it. From then on Open and [OpenReader] fail with [ErrInvalid] without it, or with another or an
// empty one, until [DetachWAL].
type WALStore struct {
	// Location is a directory or a URL, as for [Open]. It may also be a directory bucket of S3.
	Location string
	// Objects replaces Location, as in [Options].
	Objects objstore.Store
}

// open returns nil for the zero value. It names the store in a configuration.
func (w WALStore) open(ctx context.Context, c *streamhost.Config, isReadOnly bool) (objstore.Store, error) {
	if w.Location == "" && w.Objects == nil {
		return nil, nil
	}
	own, err := engineConfig(w.Location, w.Objects, 0)
	if err != nil {
		return nil, fmt.Errorf("the WAL store: %w", err)
	}
	if w.Objects == nil && own.Store == c.Store {
		return nil, invalid("the WAL store is the data store")
	}
	c.WALStore = own.Store
	return openObjects(ctx, own.Store, w.Objects, isReadOnly, 0) // it gets no uploads in parts
}

// storePair is a data store that closes the WAL store with it.
type storePair struct {
	objstore.Store
	wal objstore.Store
}

func (p storePair) Close() error { return errors.Join(p.Store.Close(), p.wal.Close()) }

// openWAL adds the WAL store, if there is one, to an opener that has its data store. Closing that one then closes both.
func (o *opener) openWAL(ctx context.Context) error {
	wal, err := o.options.WAL.open(ctx, &o.config, false)
	if wal != nil && err == nil {
		o.wal = o.counters.observe(wal)
		o.objects = storePair{Store: o.objects, wal: wal}
	}
	return err
}

// lendWAL is [streamhost.Options.OpenWALStore].
func (o opener) lendWAL() func(context.Context) (objstore.Store, error) {
	if o.wal == nil {
		return nil
	}
	return func(context.Context) (objstore.Store, error) { return borrowed{o.wal}, nil }
}

// admitWAL refuses a wrong WAL store, or the lack of one, before the store's owner is fenced.
func (o opener) admitWAL(ctx context.Context, survey storecatalog.Survey) error {
	if o.wal == nil && !streamhost.MayHaveWALStore(survey) {
		return nil
	}
	return streamhost.AdmitWALStore(ctx, o.objects, o.wal)
}

// routedStore is a reader's two stores as one. The reads of WAL keys go to the WAL store.
type routedStore struct{ storePair }

func (r routedStore) storeOf(key string) objstore.Store {
	if _, isWAL, _ := format.ParseWALPrefix(key); isWAL {
		return r.wal
	}
	return r.Store
}

func (r routedStore) Get(ctx context.Context, key string) ([]byte, error) {
	return r.storeOf(key).Get(ctx, key)
}

func (r routedStore) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	return r.storeOf(key).ReadRange(ctx, key, p, off)
}

func (r routedStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	return r.storeOf(key).Head(ctx, key)
}

func (r routedStore) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	return r.storeOf(request.Prefix).List(ctx, request)
}

// readerWAL is the WAL store of a reader, which may have none.
type readerWAL struct {
	store   objstore.Store
	checked *streamhost.WALRecord // the last that the store was found to match
}

// openWAL adds the WAL store, if there is one, to a reader that has its data store. Closing that one then closes both.
func (r *Reader) openWAL(ctx context.Context, w WALStore, c *streamhost.Config) error {
	wal, err := w.open(ctx, c, true)
	if wal != nil && err == nil {
		wal = r.counters.observe(wal)
		r.wal.store = stream.Retrying(wal)
		r.objects = routedStore{storePair{Store: r.objects, wal: wal}}
	}
	return err
}

// check fails unless a state has its WAL where the reader looks for it. Calls must not overlap.
func (w *readerWAL) check(ctx context.Context, state *meta.State) error {
	record, err := streamhost.WALRecordOf(state)
	if err != nil || (w.checked != nil && record == *w.checked) {
		return err
	}
	if err := record.Check(ctx, w.store); err != nil {
		return err
	}
	w.checked = &record
	return nil
}

// DetachWAL gives up the [WALStore] in the options, and puts the write-ahead log back into the store at the location. A later [Open] may
// attach another. It fences whoever has the store open, and uploads the rows that only the WAL store has. After an error or a crash,
// call it again. It returns the offset at which each tablet's log ends, by name.
//
// With isLost it is [DetachLostWAL], and warns [Options.Logger] of each tablet that may have lost rows.
func DetachWAL(ctx context.Context, location string, o Options, isLost bool) (ends map[string]int64, err error) {
	logs, err := detachWAL(ctx, location, o, isLost)
	if err != nil {
		return nil, err
	}
	ends = map[string]int64{}
	for name, end := range logs {
		ends[name] = end.Offset
		if isLost && end.MayHaveLostRows {
			cmp.Or(o.Logger, slog.Default()).Warn("acknowledged rows may have been lost with the WAL store", "tablet", name, "from_offset", end.Offset)
		}
	}
	return ends, nil
}

// LogTail describes the end of a tablet's log after [DetachLostWAL].
type LogTail struct {
	// Offset is the one that the next row gets. No row below it is lost.
	Offset int64
	// MayHaveLostRows says that acknowledged rows may have had the offsets from Offset on. The tablet then has a new [Tablet.ID].
	MayHaveLostRows bool
}

// DetachLostWAL is [DetachWAL], but goes on without the rows that only the WAL store had if that is not given or cannot be read. It
// returns the end of each tablet's log, by name. It cannot fence a writer in such a store, so stop all writers and readers first.
func DetachLostWAL(ctx context.Context, location string, o Options) (map[string]LogTail, error) {
	return detachWAL(ctx, location, o, true)
}

func detachWAL(ctx context.Context, location string, o Options, isLost bool) (ends map[string]LogTail, err error) {
	config, err := engineConfig(location, o.Objects, o.MemoryBytes)
	if err != nil {
		return nil, err
	}
	opening := opener{options: o, config: config, counters: &counters{}}
	opening.objects, err = openObjects(ctx, config.Store, o.Objects, false, o.MemoryBytes)
	if err != nil {
		return nil, openError(config, err)
	}
	err = opening.openWAL(ctx)
	if err == nil {
		ends, err = opening.detachWAL(ctx, isLost)
	}
	if err = errors.Join(err, opening.objects.Close()); err != nil {
		return nil, fmt.Errorf("detaching the WAL store of %s: %w", streamhost.PublicURL(config.Store), classify(err))
	}
	return ends, nil
}

func (o opener) detachWAL(ctx context.Context, isLost bool) (map[string]LogTail, error) {
	o.clock = newClock(o.config.Store, o.objects) // which is never checked, so the machine's time stays out of the metadata
	m, err := o.joinExisting(ctx, isLost)
	if err != nil {
		return nil, err
	}
	err = streamhost.DetachWAL(ctx, m.log, m.member, o.config, streamhost.Options{
		OpenStore:    func(context.Context) (objstore.Store, error) { return borrowed{o.objects}, nil },
		OpenWALStore: o.lendWAL(), Exclusive: m.generation != 0, Probed: true, Log: o.options.Logger,
	}, streamhost.Detachment{IsLost: isLost})
	view := m.log.View()
	record, recordErr := streamhost.WALRecordOf(view)
	ends := map[string]LogTail{}
	for table := range view.Tables() {
		placed, _ := view.Bucket(bucketOf(table.ID))
		log, _ := view.Stream(placed.Stream)
		loss := streamhost.LossOf(view, bucketOf(table.ID))
		isOfLastStore := loss.Change > 0 && loss.Change+1 == record.Change // also when the call is repeated
		ends[strings.TrimPrefix(table.Name, protocol.DefaultDatabase+".")] = LogTail{
			Offset: log.End, MayHaveLostRows: isOfLastStore && loss.End == log.End,
		}
	}
	return ends, errors.Join(cmp.Or(err, recordErr), m.close())
}

// joinExisting opens the metadata of a store that exists.
func (o opener) joinExisting(ctx context.Context, isWALLost bool) (*metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	retrying := stream.Retrying(o.objects)
	clusters, err := storecatalog.Clusters(ctx, retrying)
	if err != nil {
		return nil, err
	}
	if len(clusters) == 0 {
		return nil, fmt.Errorf("the store was %w", ErrNotFound)
	}
	if o.options.Etcd != (Etcd{}) {
		return joinEtcd(ctx, o.options.Etcd, retrying, o.clock)
	}
	admit := o.admitWAL
	if isWALLost {
		admit = func(context.Context, storecatalog.Survey) error { return nil }
	}
	c, err := claimStore(ctx, o.objects, admit)
	if err != nil {
		return nil, err
	}
	return takeOverCatalog(ctx, retrying, c, o.clock)
}
