package ingest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// definitionPrefix is among the prefixes that are saved in the object store before a change is acknowledged.
const definitionPrefix = "ingestions/"

// definition is the value of ingestions/NAME. Any change restarts the ingestion.
type definition struct {
	jobrecord.Record
	protocol.IngestionSpec
	Creator   security.Identity `json:"creator"`
	CreatedMs int64             `json:"created_ms"`
	// Source names the positions in the table's buckets, and the key of the progress. A truncation or a start at another place
	// changes it.
	Source  uint64       `json:"source"`
	TopicID meta.TopicID `json:"topic_id"`
	// TableID and Buckets are set before the first row is written. Without a bucket key, a partition's rows go to the bucket
	// with its number modulo Buckets, also after the table has grown: a record must always go to the same one.
	TableID meta.TableID `json:"table_id,omitempty"`
	Buckets int32        `json:"buckets,omitempty"`
	// Lineage and Generation complete the table's identity. Releases before 0.12.0 drop them.
	Lineage    uint64 `json:"lineage,omitempty"`
	Generation int64  `json:"generation,omitempty"`

	// Flexible is the opposite of Strict. Release 0.3.0 wrote neither, and its ingestions keep the strict rules.
	Flexible bool `json:"flexible,omitempty"`

	// ChoseUnmatched is set whenever a definition is stored. Release 0.10.0 lacks it and SkipUnmatched, and its filters always skipped.
	ChoseUnmatched bool `json:"chose_unmatched,omitempty"`

	// Truncation is the latest one since the ingestion was started at a place.
	Truncation *truncation `json:"truncation,omitempty"`

	// YieldsKeys stops the ingestion while its rows could replace those of an earlier one from another topic. The ingestions of
	// release 0.4.0 lack it, and only warn.
	YieldsKeys bool `json:"yields_keys,omitempty"`

	// InheritsRest means that the table may have values in its column _rest which the progress does not count.
	InheritsRest bool `json:"inherits_rest,omitempty"`

	// LeftOut has the paths of the fields that earlier settings did not store. Their defaults say nothing about the table's older rows.
	LeftOut []string `json:"left_out,omitempty"`

	Paused bool `json:"paused,omitempty"`
	// Obstacle is the record at which the ingestion has paused itself, or that is to be skipped.
	Obstacle *obstacle `json:"obstacle,omitempty"`

	// Lost says for each partition that has lost records how that was found. Only a new start reads it again: once producers have
	// filled the offsets, nothing may show any more that they are other records.
	Lost map[int32]string `json:"lost,omitempty"`
	// AbsentSchemas are those for which a person has decided not to wait for a mirror.
	AbsentSchemas []string `json:"absent_schemas,omitempty"`
	// Replay is the latest one since the ingestion was started at a place.
	Replay *replay.State `json:"replay,omitempty"`
	// FormerSources are the latest under which the ingestion wrote records of the same topic to the same table.
	FormerSources []uint64 `json:"former_sources,omitempty"`
	// FormerRuns are likewise those before a start at a place, until a replay has taken over their errors.
	FormerRuns []replay.FormerRun `json:"former_runs,omitempty"`
	// FormerCreatedMs is when the first of the deleted ingestions was created whose errors this one has taken over, or 0.
	FormerCreatedMs int64 `json:"former_created_ms,omitempty"`
	// FormerSettings is replaced, never changed in place.
	FormerSettings *formerSettings `json:"former_settings,omitempty"`
	// SettingsSinceMs is when FormerSettings began to be kept, in ms since 1970, or 0 before [meta.LevelRelease0120].
	SettingsSinceMs int64 `json:"settings_since_ms,omitempty"`
	// Pattern is set along with Topics, and Parent in the definitions that such a one has made.
	Pattern *patternState `json:"pattern,omitempty"`
	Parent  *parent       `json:"parent,omitempty"`

	// ErrorsBase is set once the table has been renamed, which its errors table is not.
	ErrorsBase string `json:"errors_base,omitempty"`
	// Refills names the ingestion that this one is to replace once it has filled a staged table. After that, ReplacedRuns are that
	// one's runs until their errors are deleted.
	Refills      string   `json:"refills,omitempty"`
	ReplacedRuns []uint64 `json:"replaced_runs,omitempty"`

	// Resolved is replaced, never changed in place.
	Resolved *resolution `json:"resolved,omitempty"`
	// KnowsEdits means that its table was first filled by release 0.8.0 or later, and so remembers every edit.
	KnowsEdits bool `json:"knows_edits,omitempty"`
	// FollowsDefaults means that it was created or rebuilt at [meta.LevelRelease0120] or later, so that its columns got their fields' defaults.
	FollowsDefaults bool `json:"follows_defaults,omitempty"`
}

type obstacle struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Reason    string `json:"reason"`
	// Skip sends it to the errors table.
	Skip bool `json:"skip,omitempty"`
}

func (d *definition) key() string         { return definitionPrefix + d.Name }
func (d *definition) progressKey() string { return tablecatalog.SourceKey(d.Source) }

// bindTo makes a table the one that the definition fills.
func (d *definition) bindTo(t *tablecatalog.Table) {
	d.TableID = t.ID
	d.Buckets = t.Buckets
	d.Lineage = t.Identity().Lineage
	d.Generation = t.Identity().Generation
}

func (d *definition) tableIdentity() routing.Identity {
	return routing.Identity{ID: uint64(d.TableID), Lineage: d.Lineage, Generation: d.Generation}
}

// bindToExisting is bindTo for a table that others may have written to.
func (d *definition) bindToExisting(t *tablecatalog.Table) {
	d.bindTo(t)
	d.InheritsRest = hasRest(t)
}

// optionsIn returns the options of a definition's table, or those that it would be created with if that is nil.
func (d *definition) optionsIn(t *tablecatalog.Table) protocol.Options {
	if t == nil {
		return d.Options
	}
	return t.Options
}

func (d *definition) restartHint() string {
	return fmt.Sprintf("'tidemark ingest resume %s --from PLACE' starts again", d.Name)
}

func (d *definition) pausesOnError() bool {
	return d.OnError == protocol.OnErrorPause && !d.isReplaying() && d.Refills == ""
}

// skips reports whether a person has decided that a record goes to the errors table.
func (d *definition) skips(partition int32, offset int64) bool {
	at := d.Obstacle
	return at != nil && at.Skip && at.Partition == partition && at.Offset == offset
}

// progress is the value of the source's key. It is saved every few seconds, so the buckets can be ahead of it.
type progress struct {
	jobrecord.Record
	// Positions is indexed by partition. One that it lacks starts at offset 0.
	Positions []position `json:"positions"`
	// Starts has the offsets at which the source began, likewise. A truncation reads nothing before them again.
	Starts []int64 `json:"starts,omitempty"`
	protocol.IngestionCounts
	// RestPaths and Misfits are replaced, never changed in place.
	RestPaths []protocol.RestPath `json:"rest_paths,omitempty"`
	Misfits   []convert.Misfits   `json:"misfits,omitempty"`
	// SourceColumns are the columns of the latest Debezium event, and Migrations their latest changes. Both are replaced likewise.
	SourceColumns []convert.SourceColumn        `json:"source_columns,omitempty"`
	Migrations    []protocol.IngestionMigration `json:"migrations,omitempty"`
	// DecimalTexts has the paths of the text fields to which Debezium sends decimals. A schema need not say so. It is replaced likewise.
	DecimalTexts [][]string `json:"decimal_texts,omitempty"`
	// Flattened means that the latest Debezium event with a row had no envelope. It is only a hint, which earlier releases drop.
	Flattened bool `json:"flattened,omitempty"`
	// StartedMs is when the source began, and RepartitionedMs the first timestamp in the latest partition that the topic has gained
	// since. Both are in ms since 1970, or 0. Earlier releases drop them, and Caveats too.
	StartedMs       int64        `json:"started_ms,omitempty"`
	RepartitionedMs int64        `json:"repartitioned_ms,omitempty"`
	Caveats         caveatCounts `json:"caveats,omitempty"`
	// ChangedDefaults are those that the next "ingest rebuild" gives the table. The list is replaced, never changed in place.
	ChangedDefaults []convert.ChangedDefault `json:"changed_defaults,omitempty"`
	// SettingsSinceMs is as in the definition, if that had none when a batch was stored. So an upgrade changes no definition.
	SettingsSinceMs int64 `json:"settings_since_ms,omitempty"`
	// KeyEvidence says how the keys of tombstones are read. Earlier releases drop it, and the next records with values restore it.
	KeyEvidence convert.KeyEvidence `json:"key_evidence,omitzero"`
	// PassedRewinds has the epoch of the latest rewind of each partition that was not below its position. It is replaced, never changed in place.
	PassedRewinds map[int32]int32 `json:"passed_rewinds,omitempty"`
	// Failure says why the definition of the version Failed makes no progress.
	Failure string `json:"failure,omitempty"`
	Failed  uint64 `json:"failed,omitempty"`
	// Rebuilding means that the failure is only a wait for a rebuild of the table.
	Rebuilding bool `json:"rebuilding,omitempty"`
	// NeedsPerson means that reads of the table fail.
	NeedsPerson bool `json:"needs_person,omitempty"`
	// Blocked is set if skipping would end a failure.
	Blocked *blocker `json:"blocked,omitempty"`
}

// position says that all records of a partition below Next are durable in the table or the errors table.
type position struct {
	Next int64 `json:"next"`
	// Last and Sum are the offset and the checksum of the newest of them, unless Sum is 0.
	Last int64  `json:"last,omitempty"`
	Sum  uint32 `json:"sum,omitempty"`
	// SharesKeys means that Next may lie within a Transaction of PostgreSQL in which two rows still have one key.
	SharesKeys  bool   `json:"shares_keys,omitempty"`
	Transaction string `json:"transaction,omitempty"`
}

func (p *progress) position(partition int32) position {
	if int(partition) < len(p.Positions) {
		return p.Positions[partition]
	}
	return position{}
}

// offsets returns the sum of the positions.
func (p *progress) offsets() (sum int64) {
	for _, at := range p.Positions {
		sum += at.Next
	}
	return sum
}

func (p *progress) start(partition int32) int64 {
	if int(partition) < len(p.Starts) {
		return p.Starts[partition]
	}
	return 0
}

func (p *progress) startPositions() (start []position) {
	for _, offset := range p.Starts {
		start = append(start, position{Next: offset})
	}
	return start
}

// markStarts makes the positions the beginning of a source.
func (p *progress) markStarts(now time.Time) {
	p.StartedMs = now.UnixMilli()
	p.Starts = make([]int64, len(p.Positions))
	for partition, at := range p.Positions {
		p.Starts[partition] = at.Next
	}
}

// at returns a partition's position for a change.
func (p *progress) at(partition int32) *position {
	for len(p.Positions) <= int(partition) {
		p.Positions = append(p.Positions, position{})
	}
	return &p.Positions[partition]
}

// isAhead reports whether p is further than other in some partition, and behind it in none.
func (p *progress) isAhead(other progress) (ahead bool) {
	for partition := range int32(max(len(p.Positions), len(other.Positions))) {
		own := p.position(partition).Next
		others := other.position(partition).Next
		if own < others {
			return false
		}
		ahead = ahead || own > others
	}
	return ahead
}

func (p *progress) clone() progress {
	c := *p
	c.Positions = slices.Clone(p.Positions)
	return c
}

func loadDefinition(view *meta.State, name string) (*definition, error) {
	var d definition
	found, err := jobrecord.Load(view, definitionPrefix+name, &d)
	if !found {
		return nil, cmp.Or(err, fmt.Errorf("ingestion %.200q %w", name, tablecatalog.ErrNotFound))
	}
	d.Strict = !d.Flexible
	if !d.ChoseUnmatched {
		d.SkipUnmatched = d.Where != "" && d.Format != protocol.FormatDebezium
	}
	return &d, nil
}

func loadProgress(view *meta.State, d *definition) (p progress, err error) {
	if found, err := jobrecord.Load(view, d.progressKey(), &p); found || err != nil {
		return p, err
	}
	if pending := d.pendingRestart(); pending != nil {
		return pending.Progress.clone(), nil
	}
	return p, fmt.Errorf("the progress of ingestion %q %w", d.Name, tablecatalog.ErrNotFound)
}
