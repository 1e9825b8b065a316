// Package sqlwrite stores what statements such as INSERT, UPDATE and CREATE TABLE AS have computed. DuckDB runs their queries, in a worker or in the
// Python package, and neither is trusted: each statement is checked here, with the rights of the session in its context.
// The statements that have no query need no worker: see [Parse] and [Service.Copy].
//
// A statement stores all its rows or none: unless those make one batch, they are staged in a table, committed, and then appended.
// On a primary-key table it commits only if its keys are unchanged since it read them, and otherwise [Service.Retry] runs it again.
// On a log, removing rows is a rebuild. The table of CREATE TABLE AS is filled under another name and then renamed.
// A listener must allow writing for each call.
//
// A statement takes, in this order: a worker, its node's turn at a table's lock, memory for its rows, and that lock. It waits for
// one of them out of that order only briefly: see [Attempt.acquire] and [reservation.cover].
package sqlwrite

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The commands of a [Request].
const (
	Insert      = "INSERT"
	Update      = "UPDATE"
	Delete      = "DELETE"
	Merge       = "MERGE"
	CreateTable = "CREATE TABLE AS"
	CreateView  = "CREATE MATERIALIZED VIEW"
	RefreshView = "REFRESH MATERIALIZED VIEW"
	DropView    = "DROP MATERIALIZED VIEW"
)

// Request says what a statement does with the rows that follow it.
type Request struct {
	Command string `json:"command"`
	Table   string `json:"table"`
	// TableID is the id of the table for which the rows were computed.
	TableID uint64 `json:"table_id,omitempty"`
	// Upserts lets an INSERT overwrite the rows of its keys.
	Upserts bool `json:"upserts,omitempty"`
	// ReadsTable is set in a batch if a query of the statement reads its table.
	ReadsTable bool `json:"reads_table,omitempty"`
	// Actions are set if the statement changes rows. Identity, SchemaID and ReadAt go with them.
	Actions []Action `json:"actions,omitempty"`
	// Identity has the index of each column that names the row which an action removes: the table's key and version, or else
	// the row's partition, bucket and offset.
	Identity map[string]int `json:"identity,omitempty"`
	// SchemaID is the version of the table's columns, and ReadAt has the offsets of [tableservice.ChangeStart], from before the query began.
	SchemaID int16                   `json:"schema_id,omitempty"`
	ReadAt   []protocol.BucketOffset `json:"read_at,omitempty"`
	// IfNotExists makes a CREATE do nothing if the table exists.
	IfNotExists bool `json:"if_not_exists,omitempty"`
	// IfExists makes DROP MATERIALIZED VIEW do nothing if there is no such table.
	IfExists bool `json:"if_exists,omitempty"`
	// Replace makes CREATE MATERIALIZED VIEW give an existing view the query.
	Replace bool `json:"replace,omitempty"`
	// Cascade makes DROP MATERIALIZED VIEW drop the views that read it, too.
	Cascade bool `json:"cascade,omitempty"`
	// Query is the query of CREATE MATERIALIZED VIEW.
	Query string `json:"query,omitempty"`
	// KeepExpired is the view's [protocol.ViewSpec.KeepExpired].
	KeepExpired *bool `json:"keep_expired,omitempty"`
	// Written is that query as a client of PostgreSQL sent it.
	Written string `json:"written,omitempty"`
	// Dialect has the settings with which Written was translated. It belongs to the SQL workers.
	Dialect json.RawMessage `json:"dialect,omitempty"`
	// Sources and ViewColumns are the fields of the [tablecatalog.PlainView] that CREATE VIEW stores.
	Sources     []string        `json:"sources,omitempty"`
	ViewColumns json.RawMessage `json:"view_columns,omitempty"`
}

// Options configure [New].
type Options struct {
	NodeID int32
	// NodeEpoch is [meta.Member.Epoch].
	NodeEpoch func() int64

	Meta     *meta.Log
	Catalog  *tablecatalog.Catalog
	Tables   *tableservice.Service
	Rebuilds *rebuild.Service
	// CaptureOf returns the name of the capture that fills a table, or "".
	CaptureOf func(*tablecatalog.Table) (string, error)
	Views     Views
	Relations Relations
	// Readers is [tableservice.Views.Readers].
	Readers func(name string) ([]string, error)
	// SaveCatalog returns once the object store's copy of the metadata has everything that this node has applied.
	SaveCatalog func(context.Context) error
	// Announce returns once other nodes answer no read without the metadata that this one has. It is nil on a node that is alone.
	Announce func()
	Memory   Memory
	// SortDir holds the temporary files in which the keys of large statements are sorted. If it is empty, memory does.
	SortDir string
	Log     *slog.Logger
	// Now returns the time of day, for the columns that have it as their default. If it is nil, the machine's clock does.
	Now func() time.Time
	// Names is shared with others that create unfinished tables in this process. It may be nil.
	Names *UnfinishedNames
}

// Service is safe for concurrent use. [tableservice.KindOf] classifies its errors.
type Service struct {
	o      Options
	isTidy atomic.Bool // what earlier processes have left is dropped
	// openTemporary has the databases of [TemporaryTables] that are not closed.
	openTemporary sync.Map

	commits    *commits
	statements statements
	turns      turns
	spares     spares
	jobs       jobs.Source
	// resumed bounds the loads that are appended without a statement.
	resumed *budget.Budget
}

// New returns the service of a node, which should call [Service.DropAbandoned] once, and run [Service.Jobs].
func New(o Options) *Service {
	const resumedLoads = 2
	if o.Names == nil {
		o.Names = NewUnfinishedNames(o.NodeID)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	s := &Service{o: o, commits: newCommits(), resumed: budget.New(resumedLoads)}
	s.jobs = s.newJobs()
	o.Tables.Hooks.Feeders.Add(s.partialLoads)
	return s
}

// Statement is a write in progress. It is not safe for concurrent use.
type Statement interface {
	// Add takes rows with the schema that the statement was opened with, and does not keep them. After an error only Finish may follow.
	Add(rows arrow.RecordBatch) error
	// Finish must be called once, with nil if all rows were added and otherwise with the reason. It returns the number of rows
	// once the change is durable. Its error says what was stored.
	Finish(cause error) (rows int64, err error)
}

// Open checks a request. If it fails, nothing was changed. ctx must last until [Statement.Finish] has returned.
func (s *Service) Open(ctx context.Context, r Request, schema *arrow.Schema) (Statement, error) {
	return s.firstAttempt().Open(ctx, r, schema)
}

// Open is [Service.Open] under the attempt's lock, or as the next execution of its batch.
func (a *Attempt) Open(ctx context.Context, r Request, schema *arrow.Schema) (Statement, error) {
	s := a.service
	r.Table = protocol.FullName(r.Table)
	if tablecatalog.IsTopic(r.Table) {
		return nil, invalid("SQL cannot write to the topic %q; produce to it", r.Table)
	}
	if r.Command == CreateView || r.Command == RefreshView || r.Command == DropView {
		return &viewCommand{service: s, ctx: ctx, request: r}, nil
	}
	if r.Command == CreatePlainView {
		return &plainViewCreation{relations: s.o.Relations, ctx: ctx, request: r, schema: schema}, nil
	}
	if err := s.authorize(ctx, r.Table, auth.Write); err != nil {
		return nil, err
	}
	if r.Command == CreateTable {
		return s.openCreation(ctx, r, schema)
	}
	t, err := s.target(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case a.batch != nil:
		return asStatement(a.batch.open(t, r, schema))
	case len(r.Actions) > 0:
		return asStatement(a.openChange(ctx, t, r, schema))
	case r.Command == Insert:
		return asStatement(a.openInsert(ctx, t, schema, r.Upserts))
	case r.Command == Delete:
		return nil, invalid("this DELETE comes from the Python package of release 0.10.0 or earlier; upgrade the package")
	}
	return nil, invalid("the command %.40q does not apply to table %q", r.Command, t.Name)
}

// asStatement keeps a nil pointer from becoming a Statement that is not nil.
func asStatement(statement Statement, err error) (Statement, error) {
	if err != nil {
		return nil, err
	}
	return statement, nil
}

func (s *Service) authorize(ctx context.Context, table string, operations ...auth.Operation) error {
	for _, operation := range operations {
		for _, name := range s.o.Catalog.RightsNames(table) {
			if err := auth.Authorize(ctx, operation, auth.Topic(name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// table returns the table with a name as all nodes know it.
func (s *Service) table(ctx context.Context, name string) (*tablecatalog.Table, error) {
	if _, err := s.o.Tables.Catalog.Definition(ctx, protocol.Named{Name: name}); err != nil {
		return nil, err
	}
	return s.o.Catalog.Table(name)
}

// target returns the table of a request, unless something else decides its rows.
func (s *Service) target(ctx context.Context, r Request) (*tablecatalog.Table, error) {
	t, err := s.table(ctx, r.Table)
	if err != nil {
		return nil, err
	}
	if uint64(t.ID) != r.TableID {
		return nil, conflict(t)
	}
	return t, s.checkWritable(t)
}

func (s *Service) checkWritable(t *tablecatalog.Table) error {
	if t.Lifecycle.Owner != "" {
		return invalid("table %q is read-only; write to %q", t.Name, t.Lifecycle.Owner)
	}
	if s.o.Catalog.IsView(t.ID) {
		return invalid("table %q is a view, so its query decides its rows; change those of its sources", t.Name)
	}
	capture, err := s.o.CaptureOf(t)
	if err == nil && capture != "" {
		err = invalid("capture %q keeps table %q equal to its source; change the rows there", capture, t.Name)
	}
	return err
}
