package lakepublish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Properties that mark an external table as a copy: the cluster that publishes it, and the UUID of the table there.
const (
	clusterProperty = "tidemark.cluster"
	uuidProperty    = "tidemark.table-uuid"
)

var errForeign = errors.New("it has a table of this name that this cluster did not create")

type object = map[string]any

// metadata is what publishing needs of an Iceberg metadata file.
type metadata struct {
	UUID            string            `json:"table-uuid"`
	Location        string            `json:"location"`
	LastSequence    int64             `json:"last-sequence-number"`
	LastUpdatedMs   int64             `json:"last-updated-ms"`
	LastColumnID    int               `json:"last-column-id"`
	CurrentSchemaID int               `json:"current-schema-id"`
	Schemas         []*iceberg.Schema `json:"schemas"`
	DefaultSpecID   int               `json:"default-spec-id"`
	Specs           []spec            `json:"partition-specs"`
	Properties      map[string]string `json:"properties"`
	CurrentSnapshot *int64            `json:"current-snapshot-id"`
	Snapshots       []snapshot        `json:"snapshots"`
}

type spec struct {
	ID     int              `json:"spec-id"`
	Fields []partitionField `json:"fields"`
}

type partitionField struct {
	SourceID  int    `json:"source-id"`
	FieldID   int    `json:"field-id"`
	Name      string `json:"name"`
	Transform string `json:"transform"`
}

type snapshot struct {
	ID           int64             `json:"snapshot-id"`
	ParentID     *int64            `json:"parent-snapshot-id,omitempty"`
	Sequence     int64             `json:"sequence-number"`
	TimestampMs  int64             `json:"timestamp-ms"`
	ManifestList string            `json:"manifest-list"`
	Summary      map[string]string `json:"summary"`
	SchemaID     int               `json:"schema-id"`
}

func (m *metadata) schema() *iceberg.Schema {
	for _, s := range m.Schemas {
		if s != nil && s.ID == m.CurrentSchemaID {
			return s
		}
	}
	return iceberg.NewSchema(0)
}

// schemaID returns the id under which the table has a schema, preferably as its current one, or -1.
func (m *metadata) schemaID(schema *iceberg.Schema) int {
	if m.schema().Equals(schema) {
		return m.CurrentSchemaID
	}
	for _, s := range m.Schemas {
		if s != nil && s.Equals(schema) {
			return s.ID
		}
	}
	return -1
}

func (m *metadata) spec() spec {
	i := slices.IndexFunc(m.Specs, func(s spec) bool { return s.ID == m.DefaultSpecID })
	if i < 0 {
		return spec{ID: m.DefaultSpecID, Fields: []partitionField{}}
	}
	return m.Specs[i]
}

func (m *metadata) snapshot(id *int64) *snapshot {
	i := slices.IndexFunc(m.Snapshots, func(s snapshot) bool { return id != nil && s.ID == *id })
	if i < 0 {
		return nil
	}
	return &m.Snapshots[i]
}

// external is a table of the external catalog. It has a location of its own, where the catalog keeps its metadata files, and
// its snapshots refer to our manifests. Some catalogs delete a table's location with the table, so they never get ours.
type external struct {
	client  *client
	cluster string
	name    string
}

func (e external) path() string {
	database, table := protocol.SplitName(e.name)
	return "/namespaces/" + database + "/tables/" + table
}

// load returns nil if there is no such table, and errForeign if it is not ours.
func (e external) load(ctx context.Context) (*metadata, error) {
	var result struct{ Metadata metadata }
	err := e.client.call(ctx, http.MethodGet, e.path(), nil, &result)
	switch {
	case hasStatus(err, http.StatusNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	case result.Metadata.Properties[clusterProperty] != e.cluster:
		return nil, errForeign
	}
	return &result.Metadata, nil
}

// drop removes the table if it is ours.
func (e external) drop(ctx context.Context) error {
	theirs, err := e.load(ctx)
	if errors.Is(err, errForeign) {
		return nil
	}
	if theirs == nil {
		return err
	}
	return e.client.call(ctx, http.MethodDelete, e.path()+"?purgeRequested=false", nil, nil)
}

// publish makes the table equal to a metadata file. It starts from what the catalog has, so it may be repeated after any error.
func (e external) publish(ctx context.Context, file []byte) error {
	ours := new(metadata)
	err := json.Unmarshal(file, ours)
	if err != nil {
		return err
	}
	theirs, err := e.load(ctx)
	if err != nil {
		return err
	}
	if theirs != nil && !ours.continues(theirs) {
		err = e.drop(ctx)
		if err != nil {
			return err
		}
		theirs = nil
	}
	if theirs == nil {
		theirs, err = e.create(ctx, ours)
		if err != nil {
			return fmt.Errorf("creating the table: %w", err)
		}
	}
	if theirs.schemaID(ours.schema()) < 0 {
		theirs, err = e.commit(ctx, theirs,
			object{"action": "add-schema", "schema": withNextID(ours.schema(), theirs), "last-column-id": max(ours.LastColumnID, theirs.LastColumnID)})
		if err != nil {
			return fmt.Errorf("adding the schema: %w", err)
		}
	}
	// Manifests and data files name these ids.
	if theirs.schemaID(ours.schema()) < 0 || theirs.DefaultSpecID != ours.DefaultSpecID || !slices.Equal(theirs.spec().Fields, ours.spec().Fields) {
		return errors.New("it gave the columns or partition fields other ids")
	}
	theirs, err = e.coverHiddenColumns(ctx, ours, theirs)
	if err != nil {
		return fmt.Errorf("raising last-column-id: %w", err)
	}
	return e.setSnapshot(ctx, ours, theirs)
}

// coverHiddenColumns raises the table's last-column-id to ours, which ClickHouse needs. Newer catalogs take it only from the
// fields of schemas, so this adds a schema that has a field with that id, and never becomes current.
func (e external) coverHiddenColumns(ctx context.Context, ours, theirs *metadata) (*metadata, error) {
	covers := func(s *iceberg.Schema) bool { return s != nil && s.HighestFieldID() >= ours.LastColumnID }
	if theirs.LastColumnID >= ours.LastColumnID || slices.ContainsFunc(theirs.Schemas, covers) {
		return theirs, nil
	}
	last := iceberg.NestedField{ID: ours.LastColumnID, Name: "_tidemark_last_column", Type: iceberg.PrimitiveTypes.Int32}
	schema := withNextID(iceberg.NewSchema(0, append(ours.schema().Fields(), last)...), theirs)
	return e.commit(ctx, theirs, object{"action": "add-schema", "schema": schema, "last-column-id": ours.LastColumnID})
}

// continues reports whether m is a later version of the same table. It is not after the table was made anew, or restored to
// an earlier state: a catalog accepts only rising sequence numbers.
func (m *metadata) continues(theirs *metadata) bool {
	if theirs.Properties[uuidProperty] != m.UUID {
		return false
	}
	published := theirs.snapshot(theirs.CurrentSnapshot)
	if published == nil {
		return true
	}
	// A rebuild keeps the UUID in another location, and may give the ids of columns and partition fields to others.
	isRebuilt := !strings.HasPrefix(published.ManifestList, m.Location)
	if isRebuilt && (theirs.schemaID(m.schema()) < 0 || !slices.Equal(theirs.spec().Fields, m.spec().Fields)) {
		return false
	}
	current := m.snapshot(m.CurrentSnapshot)
	return current != nil && (current.ID == published.ID || current.Sequence > theirs.LastSequence)
}

func withNextID(s *iceberg.Schema, theirs *metadata) *iceberg.Schema {
	id := 0
	for _, known := range theirs.Schemas {
		if known != nil {
			id = max(id, known.ID+1)
		}
	}
	return iceberg.NewSchemaWithIdentifiers(id, s.IdentifierFieldIDs, s.Fields()...)
}

// create makes the table with a provisional schema. A catalog numbers the columns of a new table from 1, so each partition
// column is put at the position of its id.
func (e external) create(ctx context.Context, ours *metadata) (*metadata, error) {
	database, table := protocol.SplitName(e.name)
	err := e.client.call(ctx, http.MethodGet, "/namespaces/"+database, nil, nil)
	if hasStatus(err, http.StatusNotFound) {
		err = e.client.call(ctx, http.MethodPost, "/namespaces", object{"namespace": []string{database}, "properties": object{}}, nil)
	}
	if err != nil {
		return nil, err
	}
	last := 1
	for _, f := range ours.spec().Fields {
		last = max(last, f.SourceID)
	}
	var fields []iceberg.NestedField
	for id := 1; id <= last; id++ {
		field := iceberg.NestedField{ID: id, Name: fmt.Sprint("_provisional_", id), Type: iceberg.PrimitiveTypes.Int32}
		if slices.ContainsFunc(ours.spec().Fields, func(f partitionField) bool { return f.SourceID == id }) {
			field, _ = ours.schema().FindFieldByID(id)
		}
		fields = append(fields, field)
	}
	request := object{
		"name": table, "schema": iceberg.NewSchema(0, fields...), "partition-spec": ours.spec(),
		// gc.enabled keeps the catalog's users from deleting files that are ours.
		"properties": object{clusterProperty: e.cluster, uuidProperty: ours.UUID, "format-version": "2", "gc.enabled": "false",
			"write.metadata.delete-after-commit.enabled": "true", "write.metadata.previous-versions-max": "10"},
	}
	if e.client.location != "" {
		request["location"] = e.client.location + "/" + database + "/" + table
	}
	var result struct{ Metadata metadata }
	err = e.client.call(ctx, http.MethodPost, strings.TrimSuffix(e.path(), "/"+table), request, &result)
	return &result.Metadata, err
}

// setSnapshot makes our schema and snapshot the current ones, and removes the snapshots that have expired here.
func (e external) setSnapshot(ctx context.Context, ours, theirs *metadata) error {
	var updates []object
	// The schema changes with the snapshot, because the files of the previous one may lack the field id of a widened column.
	schemaID := theirs.schemaID(ours.schema())
	if schemaID != theirs.CurrentSchemaID {
		updates = append(updates, object{"action": "set-current-schema", "schema-id": schemaID})
	}
	current := ours.snapshot(ours.CurrentSnapshot)
	if current != nil && theirs.snapshot(&current.ID) == nil {
		for _, added := range ours.unpublished(theirs) {
			added.SchemaID = schemaID
			added.TimestampMs = max(added.TimestampMs, theirs.LastUpdatedMs) // catalogs refuse a snapshot older than their last change
			updates = append(updates, object{"action": "add-snapshot", "snapshot": added})
		}
	}
	isBehind := current != nil && theirs.snapshot(theirs.CurrentSnapshot) != theirs.snapshot(&current.ID)
	if isBehind || (current != nil && theirs.snapshot(&current.ID) == nil) {
		updates = append(updates, object{"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": current.ID})
	}
	for _, s := range theirs.Snapshots {
		if ours.snapshot(&s.ID) == nil {
			updates = append(updates, object{"action": "remove-snapshots", "snapshot-ids": []int64{s.ID}}) // older catalogs take one at a time
		}
	}
	if len(updates) == 0 {
		return nil
	}
	_, err := e.commit(ctx, theirs, updates...)
	return err
}

// maxAdded bounds the snapshots of one request, after an outage of the catalog.
const maxAdded = 128

// unpublished returns the current snapshot after those of its ancestors that are newer than all of theirs, so that incremental
// readers find no gap there. It stops at a change of the schema, which the catalog may never have had.
func (m *metadata) unpublished(theirs *metadata) (snapshots []snapshot) {
	current := m.snapshot(m.CurrentSnapshot)
	snapshots = append(snapshots, *current)
	for s := m.snapshot(current.ParentID); s != nil && len(snapshots) < maxAdded; s = m.snapshot(s.ParentID) {
		if s.Sequence <= theirs.LastSequence || s.SchemaID != current.SchemaID {
			break
		}
		snapshots = append(snapshots, *s)
	}
	slices.Reverse(snapshots)
	return snapshots
}

// commit applies updates if the table is still as it was loaded, and returns the result.
func (e external) commit(ctx context.Context, theirs *metadata, updates ...object) (*metadata, error) {
	var main *int64
	if theirs.snapshot(theirs.CurrentSnapshot) != nil { // some catalogs write -1 for none
		main = theirs.CurrentSnapshot
	}
	requirements := []object{
		{"type": "assert-table-uuid", "uuid": theirs.UUID},
		{"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": main},
	}
	var result struct{ Metadata metadata }
	err := e.client.call(ctx, http.MethodPost, e.path(), object{"requirements": requirements, "updates": updates}, &result)
	return &result.Metadata, err
}
