package capture

import (
	"cmp"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Keys below "captures/" reach the object store before a change is acknowledged, so a recovery never finds an anchor that is
// older than the slot. Requests and statuses may be lost.
const definitionPrefix = "captures/definitions/"

func progressKey(name string) string  { return "captures/progress/" + name }
func tablesPrefix(name string) string { return "captures/tables/" + name + "/" }
func excludedKey(name string) string  { return "captures/excluded/" + name }
func requestsKey(name string) string  { return "capture-requests/" + name }
func statusKey(name string) string    { return "capture-status/" + name }

// definition is what users have decided about a capture.
type definition struct {
	jobrecord.Record
	protocol.CaptureSpec
	// Sealed is the encrypted password, or nil.
	Sealed []byte `json:"sealed,omitempty"`
	// Identity identifies the database that the tables come from.
	Identity        string `json:"identity"`
	Slot            string `json:"slot"`
	OwnsPublication bool   `json:"owns_publication,omitempty"`
	Paused          bool   `json:"paused,omitempty"`
	// ExcludesEverywhere makes an exclusion without a schema cover all schemas. In the captures of earlier releases it covers only public.
	ExcludesEverywhere bool `json:"excludes_everywhere,omitempty"`
	// Skipped has the source's tables that could not be captured when the capture was created.
	Skipped []string `json:"skipped,omitempty"`
	// Generation counts its changes, from 1.
	Generation int64 `json:"generation"`

	// excluded and planned come from the checks of a new definition, and are saved under other keys.
	excluded excludedTables
	planned  plannedShapes
}

func (d *definition) key() string { return definitionPrefix + d.Name }

// commit identifies a transaction in the stream.
type commit struct {
	LSN        pgsource.LSN `json:"lsn"`
	Xid        uint32       `json:"xid"`
	TimeMicros int64        `json:"time"`
}

// anchor is a transaction, and the number of its last change.
type anchor struct {
	Commit   commit `json:"commit"`
	Sequence int64  `json:"sequence"`
}

// progress is what sessions have saved about a capture as a whole.
type progress struct {
	// Source is the id under which buckets keep their positions. Each history of the database has its own.
	Source uint64 `json:"source"`
	Lease  int64  `json:"lease"`
	// Identity and Publication name the database and the publication from which the captured changes came.
	Identity    string `json:"identity"`
	Publication uint32 `json:"publication"`
	// Anchor is zero while a history has yet to begin.
	Anchor anchor `json:"anchor,omitzero"`
	// Released is the end of the WAL at the source's last clean shutdown, if everything before it was stored.
	Released pgsource.LSN `json:"released,omitempty"`
	// System and ServerVersion describe the last session's server. System differs from Identity after pg_upgrade.
	System        string `json:"system,omitempty"`
	ServerVersion int    `json:"server_version,omitempty"`
	// Checked is the last transaction that was stored before the catalog was checked.
	Checked commit `json:"checked,omitzero"`
	// Unseen has the transactions up to the anchor that queries did not see yet.
	Unseen []uint32 `json:"unseen,omitempty"`
	// Horizon is from before a check of the catalog that the tables' states include.
	Horizon pgsource.Horizon `json:"horizon,omitempty"`
	// Endpoint and Timeline describe the last session's server. FailedOverIn is the generation of the definition in which only the
	// timeline has changed, or 0.
	Endpoint     string `json:"endpoint,omitempty"`
	Timeline     int32  `json:"timeline,omitempty"`
	FailedOverIn int64  `json:"failed_over_in,omitempty"`
	// Synced is the last request that was met.
	Synced int64 `json:"synced,omitempty"`
	// Planned is nil once the tables have states.
	Planned plannedShapes `json:"planned,omitempty"`
}

// sourceKeys returns the keys that let buckets take the capture's batches.
func (p *progress) sourceKeys() (source, lease string) {
	return tablecatalog.SourceKey(p.Source), tablecatalog.SourceKey(uint64(p.Lease))
}

// tableState is what sessions have saved about one table.
type tableState struct {
	Name string `json:"name"`
	// Origin is the source's table, as SCHEMA.NAME.
	Origin string `json:"origin"`
	// IsClaimed is set before the table is created: a table of the name is then the capture's.
	IsClaimed bool `json:"claimed,omitempty"`
	// Shape describes the version SchemaID of the table TableID. It is nil until there is a table.
	Shape    *shape       `json:"shape,omitempty"`
	TableID  meta.TableID `json:"table_id,omitempty"`
	SchemaID int16        `json:"schema_id,omitempty"`
	// Seen is the newest shape if the table has not got it, and patterns match otherwise in it.
	Seen *shape `json:"seen,omitempty"`
	// Digits has those of the values that did not fit an open number, by the number of the column.
	Digits map[int16]pgvalue.Digits `json:"digits,omitempty"`
	// ReadAsUTC names the columns in whose deleted rows a rebuild has assumed that time zone.
	ReadAsUTC []string `json:"read_as_utc,omitempty"`
	// Former is the table that has the name while a rebuild replaces it with the one above, or nil.
	Former *binding `json:"former,omitempty"`

	// Stopped is the reason why the table is not written. If StoppedIn is 0, each check of the catalog decides that anew.
	// Otherwise it holds for that generation of the definition, or until the columns change.
	Stopped   string `json:"stopped,omitempty"`
	StoppedIn int64  `json:"stopped_in,omitempty"`
	IsRemoved bool   `json:"removed,omitempty"`
	// IsDropped is set with IsRemoved if the source has no table named Origin.
	IsDropped bool `json:"dropped,omitempty"`
	// Repair is nil while the table only follows the stream.
	Repair       *repair                `json:"repair,omitempty"`
	Rewrites     rewrites               `json:"rewrites,omitzero"`
	Verification *protocol.Verification `json:"verification,omitempty"`
	// Suspended is the work of a verification that goes on after the repair, or nil.
	Suspended *repair `json:"suspended,omitempty"`
}

// binding says that the version SchemaID of the table TableID has a shape, which is nil if that is not known.
type binding struct {
	Shape    *shape       `json:"shape,omitempty"`
	TableID  meta.TableID `json:"table_id"`
	SchemaID int16        `json:"schema_id,omitempty"`
	// IsAltered means that someone else has changed the table since it had the shape.
	IsAltered bool `json:"altered,omitempty"`
}

// live returns what is known of the table that readers find under the name.
func (t *tableState) live() binding {
	if t.Former != nil {
		return *t.Former
	}
	return binding{Shape: t.Shape, TableID: t.TableID, SchemaID: t.SchemaID}
}

// requests is what clients wait for.
type requests struct {
	Count int64 `json:"count"`
	// Verifications has those that the progress had not met when the last request was made.
	Verifications []verifyRequest `json:"verifications,omitempty"`
}

type verifyRequest struct {
	Request int64    `json:"request"`
	Tables  []string `json:"tables,omitempty"`
	Repair  bool     `json:"repair,omitempty"`
}

// status is what the worker of one generation reports beside its sessions.
type status struct {
	Generation    int64    `json:"generation"`
	Failure       string   `json:"failure,omitempty"`
	IsStreaming   bool     `json:"streaming,omitempty"`
	RetainedBytes int64    `json:"retained_bytes"`
	Warnings      []string `json:"warnings,omitempty"`
	// Requested is the count of requests when the session with the Failure began.
	Requested int64 `json:"requested,omitempty"`
	// NeedsPerson is [needsPerson] for the Failure.
	NeedsPerson bool `json:"needs_person,omitempty"`
}

// inherit keeps a failure that needs a person, since a restart or a move does not end it.
func (s *status) inherit(earlier status) {
	if !earlier.NeedsPerson || earlier.Generation != s.Generation {
		return
	}
	s.NeedsPerson = true
	if s.Failure == "" {
		s.Failure = earlier.Failure
		s.Requested = earlier.Requested
	}
}

func loadDefinition(view *meta.State, name string) (*definition, error) {
	var d definition
	if found, err := jobrecord.Load(view, definitionPrefix+name, &d); !found {
		return nil, cmp.Or(err, fmt.Errorf("capture %.200q %w", name, tablecatalog.ErrNotFound))
	}
	return &d, nil
}

// loadTables returns the tables of a capture in the order of their names.
func loadTables(view *meta.State, name string) (tables []*tableState, err error) {
	for key := range view.List(tablesPrefix(name)) {
		var t tableState
		if _, err := jobrecord.Read(view, key, &t); err != nil {
			return nil, err
		}
		tables = append(tables, &t)
	}
	return tables, nil
}
