package ingest

import (
	"context"
	"errors"
	"log/slog"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// maxRunBytes bounds the records that one ingestion holds: a round that is stored, one that is decoded, and one that is read.
	maxRunBytes  = 64 << 20
	roundsPerRun = 3
	// sampleBytes bounds them while there is no table. These are read again once there is one.
	sampleBytes = 4 * readReservation
)

// run turns records into batches and writes them. Each attempt of a worker has one, for one of three programs: a [follower], a
// [replayer] or a [clearer]. A [dryRun] has one that writes nothing.
type run struct {
	worker *worker
	o      *Options
	def    *definition // the worker's
	log    *slog.Logger
	input  input
	target target
	// source is the id under which buckets keep the offsets of the run's rows.
	source uint64

	converter  *convert.Converter
	budget     budget
	roundBytes int64
	// positions has what [run.bucketPositions] has found.
	positions map[routing.Target]map[int32]int64
	events    *debezium.Checker
	// keyEvidence is shared by the run's converters.
	keyEvidence convert.KeyEvidence
	// storedTimes is nil unless the rows get the times that they have in the table which a refill replaces.
	storedTimes *storedTimes
	// mayWait reports whether a record can wait for a rebuild of the table. It is nil if none can.
	mayWait func(*convert.Record) bool
	// optionsFit means that the first records, taken together, go with the options of a new table.
	optionsFit bool
	// redefined means that the definition has a newer version, whose worker goes on. This run stores nothing more.
	redefined bool
}

func newRun(w *worker, to target, source uint64) *run {
	share := min(w.o.MemoryBytes/2, maxRunBytes)
	r := &run{
		worker: w, o: w.o, def: w.def, log: w.log, input: input{worker: w}, target: to, source: source, roundBytes: share / roundsPerRun,
		positions: map[routing.Target]map[int32]int64{},
	}
	r.events = debezium.NewChecker(w.def.IngestionSpec, runLog{run: r}, w.def.isReplaying())
	if w.def.TableID == 0 {
		share = min(share, sampleBytes)
	}
	r.budget = budget{share: semaphore.NewWeighted(share), node: w.memory}
	r.converter = r.newConverter(w.def.Truncation)
	return r
}

func (r *run) table() (*tablecatalog.Table, error) { return r.target.table() }

// newConverter returns one that skips the changes before a truncation, which may be nil.
func (r *run) newConverter(t *truncation) *convert.Converter {
	c := convert.New(r.def.IngestionSpec, r.worker.schemas(), r.roundBytes)
	c.UseKeyEvidence(&r.keyEvidence)
	c.WithholdDefaults(r.def.LeftOut)
	if t != nil {
		c.SkipBefore(t.Order)
	}
	if r.def.TableID == 0 {
		return c
	}
	if table, err := r.table(); err == nil { // otherwise the first round reports it
		c.SetTableOptions(table.Options)
	}
	return c
}

func (r *run) checkRights(ctx context.Context) error {
	if err := r.def.checkCreator(ctx); err != nil {
		return err
	}
	return r.def.authorize(ctx)
}

// redefine stores a changed copy of the definition, which ends the run. If someone else was first, the next worker decides again.
func (r *run) redefine(ctx context.Context, change func(*definition)) error {
	r.worker.save(ctx)
	r.worker.job.Restarting(supervisor.Whole, errRedefined)
	changed := *r.def
	change(&changed)
	err := r.worker.definitions.store(ctx, &changed)
	if err != nil && !errors.Is(err, errChanged) {
		return err
	}
	r.redefined = true
	return nil
}
