package laketable

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

// The properties of a table that are ours. The offsets of few buckets are also in a snapshot's summary.
const (
	formatProperty  = "tidemark.format"
	offsetsProperty = "tidemark.offsets"
	skippedProperty = "tidemark.skipped-versions"
	// revisionProperty marks a table in which the faults of release 0.3.0 are corrected. That release reads such a table, and
	// drops the property when it commits.
	revisionProperty = "tidemark.revision"
	rewriteProperty  = "tidemark.rewrite-below"
)

const (
	formatVersion = 1
	revision      = "2"
	// maxPreviousMetadata is the number of earlier metadata files that are kept.
	maxPreviousMetadata = 10
)

// metadata is Iceberg's table metadata. iceberg-go has it in its table package, which would link Substrait and more into
// the binary, and slow the start of every command.
type metadata struct {
	FormatVersion      int                     `json:"format-version"`
	UUID               string                  `json:"table-uuid"`
	Location           string                  `json:"location"`
	LastSequenceNumber int64                   `json:"last-sequence-number"`
	LastUpdatedMs      int64                   `json:"last-updated-ms"`
	LastColumnID       int                     `json:"last-column-id"`
	CurrentSchemaID    int                     `json:"current-schema-id"`
	Schemas            []json.RawMessage       `json:"schemas"`
	DefaultSpecID      int                     `json:"default-spec-id"`
	Specs              []iceberg.PartitionSpec `json:"partition-specs"`
	LastPartitionID    int                     `json:"last-partition-id"`
	DefaultSortOrderID int32                   `json:"default-sort-order-id"`
	SortOrders         []sortOrder             `json:"sort-orders"`
	Properties         map[string]string       `json:"properties"`
	CurrentSnapshotID  int64                   `json:"current-snapshot-id"`
	Refs               map[string]reference    `json:"refs"`
	Snapshots          []snapshot              `json:"snapshots"` // oldest first
	SnapshotLog        []snapshotLogEntry      `json:"snapshot-log"`
	MetadataLog        []metadataLogEntry      `json:"metadata-log"`

	offsets map[Bucket]int64
	// rewriteBelow is the version below which data files may have names that engines refuse, so that maintenance rewrites them.
	rewriteBelow int64
	// skipped has the first and last version of each history that a restore has cut off.
	skipped [][2]int64
}

type snapshot struct {
	ID             int64             `json:"snapshot-id"`
	ParentID       *int64            `json:"parent-snapshot-id,omitempty"`
	SequenceNumber int64             `json:"sequence-number"` // the table's version
	TimestampMs    int64             `json:"timestamp-ms"`
	ManifestList   string            `json:"manifest-list"`
	Summary        map[string]string `json:"summary"`
	SchemaID       int               `json:"schema-id"`
}

type reference struct {
	SnapshotID int64  `json:"snapshot-id"`
	Type       string `json:"type"`
}

type snapshotLogEntry struct {
	SnapshotID  int64 `json:"snapshot-id"`
	TimestampMs int64 `json:"timestamp-ms"`
}

type metadataLogEntry struct {
	File        string `json:"metadata-file"`
	TimestampMs int64  `json:"timestamp-ms"`
}

func (m *metadata) current() snapshot { return m.Snapshots[len(m.Snapshots)-1] }

func (m metadata) clone() metadata {
	m.Schemas, m.Snapshots, m.MetadataLog = slices.Clip(m.Schemas), slices.Clip(m.Snapshots), slices.Clip(m.MetadataLog)
	m.skipped = slices.Clip(m.skipped)
	offsets := make(map[Bucket]int64, len(m.offsets))
	maps.Copy(offsets, m.offsets)
	m.offsets = offsets
	return m
}

func decodeMetadata(text []byte) (m metadata, err error) {
	if err := json.Unmarshal(text, &m); err != nil {
		return m, err
	}
	format, err := strconv.Atoi(m.Properties[formatProperty])
	switch {
	case err != nil || len(m.Snapshots) == 0:
		return m, errors.New("the Iceberg table was not written by Tidemark")
	case format > formatVersion:
		return m, fmt.Errorf("the Iceberg table has Tidemark's format %d, this build reads %d", format, formatVersion)
	}
	if below, ok := m.Properties[rewriteProperty]; ok {
		m.rewriteBelow, err = strconv.ParseInt(below, 10, 64)
		if err != nil {
			return m, err
		}
	}
	if skipped, ok := m.Properties[skippedProperty]; ok {
		if err := json.Unmarshal([]byte(skipped), &m.skipped); err != nil {
			return m, err
		}
	}
	err = json.Unmarshal([]byte(m.Properties[offsetsProperty]), &m.offsets)
	return m, err
}

// encode fills in the fields that follow from the others.
func (m *metadata) encode() ([]byte, error) {
	m.FormatVersion = 2
	m.LastColumnID = laketypes.LastID
	m.CurrentSnapshotID = m.current().ID
	m.LastSequenceNumber = m.current().SequenceNumber
	m.Refs = map[string]reference{"main": {m.CurrentSnapshotID, "branch"}}
	m.SnapshotLog = nil
	for _, s := range m.Snapshots {
		m.SnapshotLog = append(m.SnapshotLog, snapshotLogEntry{s.ID, s.TimestampMs})
	}
	m.MetadataLog = append([]metadataLogEntry{}, m.MetadataLog[max(len(m.MetadataLog)-maxPreviousMetadata, 0):]...)
	m.Properties = map[string]string{
		formatProperty:                    strconv.Itoa(formatVersion),
		revisionProperty:                  revision,
		offsetsProperty:                   jsonText(m.offsets),
		"write.parquet.compression-codec": "zstd",
		"gc.enabled":                      "false", // engines must not expire snapshots or purge files
	}
	if m.rewriteBelow > 0 {
		m.Properties[rewriteProperty] = strconv.FormatInt(m.rewriteBelow, 10)
	}
	if len(m.skipped) > 0 {
		m.Properties[skippedProperty] = jsonText(m.skipped)
	}
	return json.Marshal(m)
}

func jsonText[T map[Bucket]int64 | [][2]int64](value T) string {
	text, _ := json.Marshal(value) // numbers always encode
	return string(text)
}
