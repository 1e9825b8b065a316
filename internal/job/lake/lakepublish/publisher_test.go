package lakepublish

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// mockCatalog holds the table db.t, and keeps the rules of Iceberg that publishing must respect.
type mockCatalog struct {
	sync.Mutex
	table             *metadata
	down, losesAnswer bool
	calls             int
	schemaWasAhead    bool // of the current snapshot
}

func (m *mockCatalog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.Lock()
	defer m.Unlock()
	m.calls++
	if r.URL.Path == "/v1/oauth/tokens" && r.PostFormValue("client_id")+":"+r.PostFormValue("client_secret") == "id:pass/word" {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"access_token": "secret", "token_type": "bearer"}`)
		return
	}
	var body struct {
		Schema     *iceberg.Schema
		Spec       spec `json:"partition-spec"`
		Properties map[string]string
		Updates    []update
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	status := http.StatusOK
	switch route := r.Method + " " + strings.TrimPrefix(r.URL.Path, "/v1/main/namespaces"); {
	case m.down:
		status = http.StatusServiceUnavailable
	case r.Header.Get("Authorization") != "Bearer secret":
		status = http.StatusUnauthorized
	case route == "GET /v1/config":
		fmt.Fprint(w, `{"overrides": {"prefix": "main"}}`)
		return
	case route == "GET /db":
	case route == "POST /db/tables":
		renumbered, _ := iceberg.AssignFreshSchemaIDs(body.Schema, nil)
		for i, f := range body.Spec.Fields {
			name, _ := body.Schema.FindColumnName(f.SourceID)
			source, _ := renumbered.FindFieldByName(name)
			body.Spec.Fields[i].SourceID = source.ID
		}
		m.table = &metadata{Schemas: []*iceberg.Schema{renumbered}, Specs: []spec{body.Spec}, Properties: body.Properties}
	case m.table == nil:
		status = http.StatusNotFound
	case route == "DELETE /db/tables/t":
		m.table = nil
	case route == "POST /db/tables/t":
		for _, u := range body.Updates {
			status = max(status, m.apply(u))
		}
		if current := m.table.snapshot(m.table.CurrentSnapshot); current != nil && current.SchemaID != m.table.CurrentSchemaID {
			m.schemaWasAhead = true
		}
		if m.losesAnswer {
			status = http.StatusGatewayTimeout
		}
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(object{"metadata": m.table})
}

type update struct {
	Action   string
	Schema   *iceberg.Schema
	SchemaID int `json:"schema-id"`
	Snapshot snapshot
	ID       int64   `json:"snapshot-id"`
	IDs      []int64 `json:"snapshot-ids"`
}

func (m *mockCatalog) apply(u update) (status int) {
	t := m.table
	switch u.Action {
	case "add-schema":
		t.Schemas = append(t.Schemas, u.Schema)
		t.LastColumnID = max(t.LastColumnID, u.Schema.HighestFieldID())
	case "set-current-schema":
		t.CurrentSchemaID = u.SchemaID
	case "add-snapshot":
		if u.Snapshot.Sequence <= t.LastSequence {
			return http.StatusBadRequest
		}
		t.Snapshots, t.LastSequence = append(t.Snapshots, u.Snapshot), u.Snapshot.Sequence
	case "set-snapshot-ref":
		t.CurrentSnapshot = &u.ID
	case "remove-snapshots":
		t.Snapshots = slices.DeleteFunc(t.Snapshots, func(s snapshot) bool { return slices.Contains(u.IDs, s.ID) })
	}
	return http.StatusOK
}

// fixture is the source of one table, partitioned by a column whose id is not its position.
type fixture struct {
	lakestate.Source
	*worker
	t       *testing.T
	catalog *mockCatalog
	ours    *metadata
	now     time.Time
	// reads counts the calls of List and Find.
	reads int
}

func newFixture(t *testing.T) *fixture {
	log, err := meta.Open(t.Context(), metatest.NewMemory("test").Join(), meta.Options{Node: 1})
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	member, err := meta.Join(t.Context(), log, meta.MemberOptions{Node: 1, Announce: true, Tick: time.Minute})
	require.NoError(t, err)
	t.Cleanup(member.Close)
	require.NoError(t, member.RaiseLevel(t.Context(), meta.NewestLevel))
	_, err = tablecatalog.New(log, tablecatalog.Options{}).Create(t.Context(), "db.t", arrowtest.Schema("n int64"), protocol.Options{})
	require.NoError(t, err)
	f := &fixture{t: t, catalog: &mockCatalog{}}
	server := httptest.NewServer(f.catalog)
	t.Cleanup(server.Close)
	options := Options{
		URL:  strings.Replace(server.URL, "//", "//id:pass%2Fword@", 1),
		Meta: log, Tables: f, Now: func() time.Time { return f.now }, Log: slog.New(slog.DiscardHandler),
	}
	f.worker, err = newWorker(options, supervisor.NewJob(supervised(options)))
	require.NoError(t, err)
	return f
}

// set gives the table snapshots, whose ids end in their sequence numbers.
func (f *fixture) set(uuid string, ids ...int64) {
	f.ours = &metadata{
		UUID: uuid, CurrentSnapshot: &ids[len(ids)-1], LastColumnID: 1 << 30,
		Schemas: []*iceberg.Schema{iceberg.NewSchema(0, iceberg.NestedField{ID: 4, Name: "day", Type: iceberg.PrimitiveTypes.Date})},
		Specs:   []spec{{Fields: []partitionField{{SourceID: 4, FieldID: 1000, Name: "day", Transform: "identity"}}}},
	}
	for _, id := range ids {
		f.ours.Snapshots = append(f.ours.Snapshots, snapshot{ID: id, Sequence: id % 10})
	}
	state, err := lakestate.Get(f.o.Meta.View(), f.id())
	require.NoError(f.t, err)
	_, err = lakestate.Swap(f.t.Context(), f.o.Meta, f.id(), state)
	require.NoError(f.t, err)
}

// id returns 0 once the table is dropped.
func (f *fixture) id() meta.TableID {
	if t, exists := f.o.Meta.View().Table("db.t"); exists {
		return t.ID
	}
	return 0
}

func (f *fixture) drop() {
	_, err := f.o.Meta.Do(f.t.Context(), meta.DropTable{Table: f.id()})
	require.NoError(f.t, err)
	f.ours = nil
}

func (f *fixture) List(string) []lakestate.Table {
	f.reads++
	if f.ours == nil {
		return nil
	}
	return []lakestate.Table{{ID: f.id(), Name: "db.t", Location: fmt.Sprint(f.ours.UUID, *f.ours.CurrentSnapshot)}}
}

func (f *fixture) Find(string) (lakestate.Table, error) {
	if all := f.List(""); len(all) > 0 {
		return all[0], nil
	}
	return lakestate.Table{}, lakestate.ErrNoTable
}

func (f *fixture) Metadata(context.Context, lakestate.Table) ([]byte, error) {
	return json.Marshal(f.ours)
}

// step runs a pass after the pause between retries, and returns the table's error and the ids of the external snapshots.
func (f *fixture) step() string {
	f.now = f.now.Add(2 * maxBackoff)
	f.pass(context.Background())
	result := lakestate.Error(f.o.Meta.View(), f.id(), lakestate.SourceCatalog)
	if f.catalog.table != nil {
		for _, s := range f.catalog.table.Snapshots {
			result += fmt.Sprint(" ", s.ID)
		}
	}
	return result
}

func TestTheCopyFollowsCommitsThroughOutagesAndLostAnswers(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1)
	require.Equal(t, " 1", f.step())
	require.True(t, f.catalog.table.schema().Equals(f.ours.schema()))
	require.Equal(t, f.ours.LastColumnID, f.catalog.table.LastColumnID)
	calls := f.catalog.calls
	f.step()
	require.Equal(t, calls, f.catalog.calls, "an idle table causes no calls")

	f.set("a", 1, 2)
	f.catalog.down = true
	require.Contains(t, f.step(), "503 Service Unavailable")
	f.set("a", 1, 2, 3)
	f.catalog.down, f.catalog.losesAnswer = false, true
	require.Contains(t, f.step(), "504 Gateway Timeout")
	require.Equal(t, " 1 3", f.step())

	f.catalog.losesAnswer = false
	f.set("a", 3, 4)
	require.Equal(t, " 3 4", f.step(), "expired snapshots are removed")
}

func TestAnIdleTableIsLookedAtOnlyForTheRecheck(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1)
	f.step()
	f.step() // sees the key that the first has stored
	reads := f.reads
	_, err := f.o.Meta.Do(t.Context(), meta.PutKv{Key: "unrelated"})
	require.NoError(t, err)
	f.catalog.table = nil
	require.Empty(t, f.step())
	require.Equal(t, reads, f.reads)

	f.now = f.now.Add(recheckInterval)
	require.Equal(t, " 1", f.step())
}

func TestASchemaBecomesCurrentTogetherWithItsSnapshot(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1)
	require.Equal(t, " 1", f.step())
	f.set("a", 1, 2)
	widened := iceberg.NestedField{ID: 1 << 25, Name: "n", Type: iceberg.PrimitiveTypes.String}
	f.ours.Schemas[0] = iceberg.NewSchema(0, f.ours.schema().Field(0), widened)
	require.Equal(t, " 1 2", f.step())
	require.True(t, f.catalog.table.schema().Equals(f.ours.schema()))
	require.False(t, f.catalog.schemaWasAhead)
}

func TestTheCopyIsMadeAnewForARestoredOrRecreatedTable(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1, 2, 3)
	require.Equal(t, " 3", f.step())
	f.set("a", 1, 12)
	require.Equal(t, " 12", f.step())
	f.set("b", 25)
	require.Equal(t, " 25", f.step())
	require.Equal(t, "b", f.catalog.table.Properties[uuidProperty])
}

func TestTheCopyGoesOnAfterARebuildUnlessItsPartitionsDiffer(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1)
	f.step()
	first := f.catalog.table
	f.set("a", 13)
	f.ours.Location = "rebuilt"
	require.True(t, f.ours.continues(first))
	require.Equal(t, " 13", f.step())

	f.set("a", 25)
	f.ours.Location = "rebuilt again"
	f.ours.Specs[0].Fields[0].Transform = "month"
	require.False(t, f.ours.continues(f.catalog.table))
}

func TestATableDroppedDuringAnOutageIsRemovedAfterARestart(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1)
	f.step()
	f.drop()
	f.catalog.down = true
	require.Equal(t, " 1", f.step())
	f.seen = nil
	clear(f.pending)
	f.catalog.down = false
	f.step()
	require.Nil(t, f.catalog.table)
	_, remembered := f.o.Meta.View().Get(namePrefix + "db.t")
	require.False(t, remembered)
}

func TestSomebodyElsesTableIsLeftAlone(t *testing.T) {
	f := newFixture(t)
	theirs := &metadata{UUID: "theirs"}
	f.catalog.table = theirs
	f.set("a", 1)
	require.Contains(t, f.step(), "this cluster did not create")
	f.drop()
	f.step()
	require.Equal(t, &metadata{UUID: "theirs"}, f.catalog.table)
}

func TestAMistakenURLIsRefusedWithoutShowingSecrets(t *testing.T) {
	for text, want := range map[string]string{
		"catalog:8181":                                        "expected the URL",
		"https://id:hunter2%@host":                            "expected the URL",
		"https://id:hunter2@host?warehose=":                   `unknown parameter "warehose"`,
		"https://id:x@host?token=hunter2":                     "either",
		"https://host?signing-name=glue":                      "needs signing-region",
		"https://host?signing-region=eu-west-1&token=hunter2": "no other login",
		"https://host?scope=all":                              "need CLIENT:SECRET@",
	} {
		err := CheckURL(text)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestSnapshotsBetweenTwoPassesArePublishedToo(t *testing.T) {
	f := newFixture(t)
	f.set("a", 1)
	require.Equal(t, " 1", f.step())
	f.set("a", 1, 2, 3, 4)
	for i := 1; i < len(f.ours.Snapshots); i++ {
		f.ours.Snapshots[i].ParentID = &f.ours.Snapshots[i-1].ID
	}
	require.Equal(t, " 1 2 3 4", f.step())
}
