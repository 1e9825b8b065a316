package rebuild

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// Filler is a kind of job that fills tables. Each kind has a say in every rebuild, and fills the staged table of one whose [Refill]
// names it. The errors of the methods that take a Refill may be a [*StopError].
type Filler interface {
	// CheckPlan returns why a job that fills the table could not go on following its source after the change. Otherwise it
	// returns the consequences that a user may not expect. It changes nothing, and ctx has the user's session.
	CheckPlan(ctx context.Context, plan Plan) (notes []string, err error)

	// RefillProgress reports how far a staged table is filled, without I/O. seen has what was read so far of that table and the
	// old one, and may be nil.
	RefillProgress(refill Refill, staged *tablecatalog.Table, seen SourceEnds) (RefillProgress, error)
	// BeginRefill is called while that progress has NeedsBegin.
	BeginRefill(ctx context.Context, refill Refill, staged *tablecatalog.Table) error
	// HandOver adds to a swap what makes the job go on in the staged table, and changes nothing else. For an ingestion, seen
	// includes the old table.
	HandOver(ctx context.Context, refill Refill, staged *tablecatalog.Table, seen SourceEnds, swap *tablecatalog.Change) error
	// WithoutExcluded removes those of the old table's columns and fields that may have values which the refill is told to leave out.
	WithoutExcluded(refill Refill, old arrowcast.Version) arrowcast.Version

	// SaveProgress stores the progress of this node's jobs that fill a table whose writes are drained. A bucket's positions do not
	// survive a swap, so that progress must be exact by then.
	SaveProgress(ctx context.Context, table meta.TableID)
	// CheckSettled says why a job could not go on in the copy of a table whose buckets have these positions.
	CheckSettled(table meta.TableID, stored []arrowbatch.Source) error
	// ObserveCopy returns nil if no job needs the sources of a table's batches.
	ObserveCopy(table *tablecatalog.Table) Observer
}

// NoHandOver is embedded by a [Filler] whose jobs take no position from the old table to the new one.
type NoHandOver struct{}

// HandOver adds nothing.
func (NoHandOver) HandOver(context.Context, Refill, *tablecatalog.Table, SourceEnds, *tablecatalog.Change) error {
	return nil
}

// WithoutExcluded removes nothing.
func (NoHandOver) WithoutExcluded(_ Refill, old arrowcast.Version) arrowcast.Version { return old }

// SaveProgress does nothing.
func (NoHandOver) SaveProgress(context.Context, meta.TableID) {}

// CheckSettled returns nil.
func (NoHandOver) CheckSettled(meta.TableID, []arrowbatch.Source) error { return nil }

// ObserveCopy returns nil.
func (NoHandOver) ObserveCopy(*tablecatalog.Table) Observer { return nil }

// Kind names a [Filler].
type Kind uint8

// The kinds, in the order in which they check a plan.
const (
	Capture Kind = iota + 1
	View
	Ingestion
)

// Refill makes a rebuild take its rows from a job's source, rather than from the old table. It is stored with the rebuild.
type Refill struct {
	By Kind `json:"-"`
	// Job is the name of the capture or the ingestion.
	Job string `json:"-"`
	// Settings belong to the [Filler].
	Settings json.RawMessage `json:"settings"`
	// AllowLoss swaps although the new table may lack rows or writes that the old one has.
	AllowLoss bool `json:"allow_loss,omitempty"`
	// Filters says that the new settings may leave out records which the old ones stored.
	Filters bool `json:"filters,omitempty"`
	// ChoosesFields says that the new settings may fill other fields than the old ones did.
	ChoosesFields bool `json:"chooses_fields,omitempty"`
}

// isOwnedByJob reports whether the job alone decides the rows, so that the rebuild does not compare them with the old table's, and
// the job may end it. It may be called on nil.
func (r *Refill) isOwnedByJob() bool { return r != nil && r.By != Ingestion }

// isOfView may be called on nil. A view gets other keys without a user's request, so its changelog topic then deletes the former ones.
func (r *Refill) isOfView() bool { return r != nil && r.By == View }

// storedRefill is the JSON of a [Refill], which has a field for each kind.
type storedRefill struct {
	Capture   string `json:"capture,omitempty"`
	View      bool   `json:"view,omitempty"`
	Ingestion string `json:"ingestion"`
	refillFields
}

type refillFields Refill // without its methods

// MarshalJSON implements [json.Marshaler].
func (r Refill) MarshalJSON() ([]byte, error) {
	names := map[Kind]string{r.By: r.Job}
	return json.Marshal(storedRefill{Capture: names[Capture], View: r.By == View, Ingestion: names[Ingestion], refillFields: refillFields(r)})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (r *Refill) UnmarshalJSON(text []byte) error {
	var stored storedRefill
	err := json.Unmarshal(text, &stored)
	*r = Refill(stored.refillFields)
	r.Job = cmp.Or(stored.Capture, stored.Ingestion)
	switch {
	case stored.Capture != "":
		r.By = Capture
	case stored.View:
		r.By = View
	default:
		r.By = Ingestion
	}
	return err
}

// RefillProgress compares a staged table with what the job's source has.
type RefillProgress struct {
	// NeedsBegin says that no job fills the staged table yet.
	NeedsBegin bool
	// Done counts the rows or offsets that the staged table has, Behind those that it may lack, and Ahead those that the old table may lack.
	// Behind is 0 only once it is complete and durable.
	Done, Behind, Ahead int64
	// Sources are those under which an ingestion has written to the old table.
	Sources []uint64
	// Failure says why the refill makes no progress.
	Failure string
	// State is set if the Failure does not pass by itself. It is the state of the rebuild as a job.
	State jobapi.State
}

// checkSettled asks every kind of job.
func (s *Service) checkSettled(table meta.TableID, stored []arrowbatch.Source) error {
	for _, kind := range slices.Sorted(maps.Keys(s.fillers)) {
		if err := s.fillers[kind].CheckSettled(table, stored); err != nil {
			return err
		}
	}
	return nil
}
