package view

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// task is a request to a SQL worker, as _server/views/task.py reads it. The worker answers with a document, and then with rows.
type task struct {
	Op string `json:"op"`

	// For opPlan, opReview and opVerify; see [definition.withText].
	Query   string          `json:"query,omitempty"`
	Written string          `json:"written,omitempty"`
	Dialect json.RawMessage `json:"dialect,omitempty"`

	// For opTranslate, whose document is a [tableservice.PlainViews].
	Names []string `json:"names,omitempty"`

	// For opPlan, whose document is a [planned] with the query and the dialect to store, and whose schema is the view's.
	PrimaryKey []string `json:"primary_key,omitempty"`
	NullKeys   bool     `json:"null_keys,omitempty"`
	// DropsExpired asks for a plan that can remove rows, if the source has a retention.
	DropsExpired bool `json:"drops_expired,omitempty"`
	// InheritedColumns asks for the program of an heir, and Program is then the former view's. A star then stands for these columns of each source.
	InheritedColumns map[string][]string `json:"inherited_columns,omitempty"`
	// ProposedView stands for the stored plain view of its name.
	ProposedView *tablecatalog.PlainView `json:"proposed_view,omitempty"`

	// For opReview, whose document is a [columnLineage], Program is set too.
	// For opRound and opVerify. The document of the former is an [outcome], and its rows have a last column that marks deletes.
	Program json.RawMessage  `json:"program,omitempty"`
	IsFull  bool             `json:"is_full,omitempty"`
	View    *input           `json:"view,omitempty"`
	Sources map[string]input `json:"sources,omitempty"`
	// Former is the view whose rows the round of an heir converts.
	Former *input `json:"former,omitempty"`
	// IsPartial says that further slices of Former follow.
	IsPartial bool `json:"is_partial,omitempty"`
	// HasOutlived says that the source has been replaced, and that the view cannot be computed from its rows.
	HasOutlived bool `json:"has_outlived,omitempty"`
	// TextTypes is [columnLineage.TextTypes], for opRound.
	TextTypes map[string]map[string]string `json:"text_types,omitempty"`

	onBegin func() // see [sqlpool.Statement.OnBegin]
}

const opPlan, opRound, opVerify, opReview, opTranslate = "plan", "round", "verify", "review", "translate"

// input is a table that a task reads.
type input struct {
	Table string                  `json:"table"`
	At    []protocol.BucketOffset `json:"at"`
	// Changes has a ticket for each bucket that has some.
	Changes []flightrpc.Scan `json:"changes"`
	// Removed has tickets for the rows that a log has lost.
	Removed []flightrpc.Scan `json:"removed,omitempty"`
	// Statement has further new and removed rows.
	Statement []rebuild.DifferencePart `json:"statement,omitempty"`
}

// outcome says why a round has no rows, or what its checkpoint must note.
type outcome struct {
	// NullKey names a column of the key that is null in a row of the result.
	NullKey string `json:"null_key"`
	// IsAhead says that a log has got rows since the checkpoint which the round does not give.
	IsAhead bool `json:"is_ahead"`
	// Outdated names a source whose key or types are not those that the plan was made for.
	Outdated string `json:"outdated"`
	// Inconvertible says why an heir cannot take the rows of the former view.
	Inconvertible string `json:"inconvertible"`
	// LacksRemoved says that the removed rows can no longer be read, or that the view does not have them.
	LacksRemoved bool `json:"lacks_removed"`

	// HasScanned says that the round has read a source's current rows for a view from which later rounds subtract.
	HasScanned bool `json:"has_scanned"`
	// Failing is added to [checkpoint.Failing], and Unadjusted to [checkpoint.Unadjusted].
	Failing    int64    `json:"failing"`
	Unadjusted []string `json:"unadjusted"`
}

// inputOf returns a table at a position, and unless from is nil its changes since then.
func inputOf(t *tablecatalog.Table, from *position, to position, columns []string) input {
	in := input{Table: t.Name, At: to.at(), Changes: []flightrpc.Scan{}}
	if from == nil {
		return in
	}
	for _, b := range to.sorted() {
		first, end := from.Buckets[b].End, to.Buckets[b].End
		if first < end {
			in.Changes = append(in.Changes, ticketFor(t, to.id(b), span{Start: first, End: end}, columns))
		}
	}
	return in
}

// removedRows returns tickets for the rows at some offsets that a log has lost.
func removedRows(t *tablecatalog.Table, removed position, columns []string) (tickets []flightrpc.Scan) {
	for _, b := range removed.sorted() {
		if offsets := removed.Buckets[b]; offsets.Start < offsets.End {
			ticket := ticketFor(t, removed.id(b), offsets, columns)
			ticket.Removed = true
			tickets = append(tickets, ticket)
		}
	}
	return tickets
}

func ticketFor(t *tablecatalog.Table, id meta.BucketID, offsets span, columns []string) flightrpc.Scan {
	return flightrpc.Scan{
		Op: flightrpc.OpScan, Bucket: tableservice.WireBucket(id), SchemaID: new(t.Newest().ID),
		Offset: &offsets.Start, To: &offsets.End, Columns: columns, Changes: t.Keyed(),
		MaxBytes: -1, Forward: true, Merge: true, Pinned: true, SkipRetractions: true,
	}
}

// output receives the rows of a task.
type output struct {
	schema *arrow.Schema
	// send is nil if the task has no rows.
	send func(arrow.RecordBatch) error
}

func (o *output) Begin(schema *arrow.Schema) error {
	o.schema = schema
	return nil
}

func (o *output) Send(rows arrow.RecordBatch) error {
	if o.send == nil {
		return errors.New("the SQL worker sent unexpected rows")
	}
	return o.send(rows)
}

// sqlWorkers gives tasks to the node's SQL workers.
type sqlWorkers struct {
	o           *Options
	definitions *definitions

	pool  *sqlpool.Pool // nil if SQL workers are off
	slots *slots
}

// run has a SQL worker do a task with the rights of the session in ctx, and decodes its document.
func (sw *sqlWorkers) run(ctx context.Context, t task, document any, out *output) error {
	err := sqlpool.ErrOff
	if sw.pool != nil {
		err = sw.pool.RunOrWrite(ctx, sqlpool.Statement{View: jobrecord.Encode(t), OnBegin: t.onBegin}, out, func(text []byte) error {
			if err := json.Unmarshal(text, document); err != nil {
				return fmt.Errorf("the SQL worker sent an invalid answer: %w", err)
			}
			return nil
		})
	}
	noSQL := flightrpc.Reason{Code: flightrpc.ReasonNoSQL}
	if errors.Is(err, sqlpool.ErrOff) {
		return flightrpc.WithReasons(invalid("views need SQL, which is off on node %d; start it with 'tidemark serve --sql'", sw.o.NodeID), noSQL)
	}
	if _, cannotStart := errors.AsType[*sqlpool.StartError](err); cannotStart {
		return flightrpc.WithReasons(invalid("views need a SQL worker on node %d. %v", sw.o.NodeID, err), noSQL)
	}
	return err
}

// plan completes a definition, with the rights of the session in ctx, and returns the view's columns.
func (sw *sqlWorkers) plan(ctx context.Context, name string, d *definition) (*arrow.Schema, error) {
	if len(d.Written) > maxRewrittenBytes {
		warning.AddAll(ctx, []string{"the text of the query is too long to be kept, so replace the view if a source gets other types"})
		d.Written = ""
		d.Dialect = nil
	}
	d.setTranslation(d.Query)
	limit := maxQueryBytes
	if d.Written != "" {
		limit = maxRewrittenBytes
	}
	switch {
	case strings.TrimSpace(d.Query) == "":
		return nil, invalid("a view needs a query")
	case len(d.Query) > limit:
		return nil, invalid("the query has %d bytes, the limit is %d", len(d.Query), limit)
	}
	if err := checkInterval(d.IntervalMs); err != nil {
		return nil, err
	}
	var out output
	planning := d.withText(task{Op: opPlan, PrimaryKey: d.PrimaryKey, NullKeys: d.NullKeys, InheritedColumns: d.inheritedColumns})
	planning.ProposedView = d.proposedView
	planning.DropsExpired = d.DropsExpired
	if d.inheritedColumns != nil {
		_, former, err := sw.definitions.lookUp(name)
		if err != nil {
			return nil, err
		}
		planning.Program = former.Planned.Program
	}
	var answer struct {
		planned
		Query   string          `json:"query"`
		Dialect json.RawMessage `json:"dialect"`
	}
	if err := sw.run(ctx, planning, &answer, &out); err != nil {
		return nil, err
	}
	answer.Lineage.limitTo(sw.definitions.o.Meta.View().Level())
	if len(answer.Query) > maxRewrittenBytes {
		return nil, invalid("the query has %d bytes with PostgreSQL's meaning, the limit is %d", len(answer.Query), maxRewrittenBytes)
	}
	d.Planned = answer.planned
	d.setTranslation(answer.Query)
	if d.Dialect != nil {
		d.Dialect = answer.Dialect
	}
	for _, source := range d.Planned.Sources {
		if err := sw.o.Authorize(ctx, source, auth.Read); err != nil {
			return nil, err
		}
		t, err := sw.o.Catalog.Table(source)
		if err != nil {
			return nil, err
		}
		if t.Lifecycle.Owner != "" {
			return nil, invalid("table %q belongs to a rebuild; read %q", source, t.Lifecycle.Owner)
		}
	}
	return out.schema, sw.definitions.checkChain(name, d, 1)
}
