package tablecatalog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const optionsVersion = 1

const defaultDeleteRetention = 7 * 24 * time.Hour

type storedOptions struct {
	Version int `json:"v"`
	protocol.Options
	Lifecycle Lifecycle `json:"lifecycle,omitzero"`
	// RowTTLSchema is the version of the schema in which RowTTLColumn has its name. So a rename needs no second change.
	RowTTLSchema int16 `json:"row_ttl_schema,omitempty"`
}

func optionsKey(id meta.TableID) string {
	return optionsPrefix + strconv.FormatUint(uint64(id), 10)
}

// encodeOptions is for a new table.
func encodeOptions(o protocol.Options, lifecycle Lifecycle) []byte {
	return encodeOptionsAt(0, o, lifecycle)
}

// encodeOptionsAt takes options that name the columns of a version of the schema.
func encodeOptionsAt(schemaID int16, o protocol.Options, lifecycle Lifecycle) []byte {
	stored := storedOptions{Version: optionsVersion, Options: o, Lifecycle: lifecycle}
	stored.Buckets = 0 // the metadata log counts them
	if o.RowTTLColumn != "" {
		stored.RowTTLSchema = schemaID
	}
	text, _ := json.Marshal(stored) // plain structs
	return text
}

func decodeOptions(text []byte) (storedOptions, error) {
	var stored storedOptions
	if len(text) == 0 {
		return stored, nil
	}
	err := json.Unmarshal(text, &stored)
	if err == nil && stored.Version > optionsVersion {
		err = fmt.Errorf("options of version %d, this build reads %d", stored.Version, optionsVersion)
	}
	return stored, err
}

// ResolveOptions returns the options that a new table would get, or the [ErrInvalid] that [Catalog.Create] would return for them.
func ResolveOptions(o protocol.Options, schema *arrow.Schema) (protocol.Options, error) {
	return resolveOptions(o, arrowcast.PlainSchema(schema))
}

// resolveOptions checks options against a schema and fills in their defaults.
func resolveOptions(o protocol.Options, schema *arrow.Schema) (protocol.Options, error) {
	o.Buckets = cmp.Or(o.Buckets, 1)
	if o.Buckets < 1 || o.Buckets > meta.MaxBuckets {
		return o, invalid("a table has 1 to %d buckets, not %d", meta.MaxBuckets, o.Buckets)
	}
	if _, err := arrowbatch.ParseCodec(o.Compression); err != nil {
		return o, invalid("%v", err)
	}
	if o.BytePlanes && o.Compression != "" {
		return o, invalid("a table cannot have both byte planes and the compression %s", o.Compression)
	}
	o.RetentionMs = min(max(o.RetentionMs, 0), math.MaxInt64/int64(time.Millisecond))
	o.RetentionBytes = max(o.RetentionBytes, 0)
	o.RowTTLMs = min(o.RowTTLMs, maxDurationMs)
	o, err := resolveLake(o)
	err = cmp.Or(err, checkColumns(schema, "the primary key", rowcodec.IsKeyType, o.PrimaryKey...),
		checkColumns(schema, "the bucket key", rowcodec.IsKeyType, o.BucketKey...),
		checkPartitioning(schema, o.PartitionBy), checkLakeColumns(o, schema), checkRowTTL(o, schema))
	switch {
	case err != nil:
		return o, err
	case o.VersionedDeletes && o.VersionColumn == "":
		return o, invalid("versioned deletes need a version column")
	case o.DeleteRetentionMs < 0 || (o.DeleteRetentionMs > 0 && !o.VersionedDeletes):
		return o, invalid("the delete retention needs versioned deletes, and cannot be negative")
	case len(o.PrimaryKey) > 0:
		return resolveKeyed(o, schema)
	case o.Merge != "" || o.VersionColumn != "" || len(o.Aggregates) > 0:
		return o, invalid("a merge rule needs a primary key")
	}
	return o, nil
}

func resolveKeyed(o protocol.Options, schema *arrow.Schema) (protocol.Options, error) {
	if schema.HasField(protocol.ChangeColumn) {
		return o, invalid("the column name %q is reserved in a primary-key table", protocol.ChangeColumn)
	}
	if len(o.BucketKey) == 0 {
		o.BucketKey = o.PrimaryKey
	}
	for _, name := range slices.Concat(o.BucketKey, routing.PartitionColumns(o.PartitionBy, schema)) {
		if !slices.Contains(o.PrimaryKey, name) {
			return o, invalid("column %q picks the bucket or partition, so it must be in the primary key", name)
		}
	}
	if o.VersionColumn != "" {
		o.Merge = cmp.Or(o.Merge, protocol.MergeVersion)
		if err := checkColumns(schema, "the version", rowcodec.IsOrdered, o.VersionColumn); err != nil {
			return o, err
		}
	}
	if o.VersionedDeletes {
		o.DeleteRetentionMs = min(cmp.Or(o.DeleteRetentionMs, defaultDeleteRetention.Milliseconds()), math.MaxInt64/int64(time.Millisecond))
	}
	for name, function := range o.Aggregates {
		o.Merge = cmp.Or(o.Merge, protocol.MergeAggregate)
		accepts := map[string]func(arrow.DataType) bool{"sum": rowcodec.IsSummable, "min": rowcodec.IsOrdered, "max": rowcodec.IsOrdered}[function]
		if accepts == nil {
			return o, invalid("unknown aggregate %q: use sum, min or max", function)
		}
		if slices.Contains(o.PrimaryKey, name) {
			return o, invalid("key column %q cannot be aggregated", name)
		}
		if err := checkColumns(schema, "the aggregate "+function, accepts, name); err != nil {
			return o, err
		}
	}
	switch o.Merge = cmp.Or(o.Merge, protocol.MergeLast); {
	case !slices.Contains([]string{protocol.MergeLast, protocol.MergeFirst, protocol.MergeVersion, protocol.MergeAggregate}, o.Merge):
		return o, invalid("unknown merge rule %q: use last, first, version or aggregate", o.Merge)
	case (o.Merge == protocol.MergeVersion) != (o.VersionColumn != ""):
		return o, invalid("the merge rule version needs a version column, and no other rule takes one")
	case (o.Merge == protocol.MergeAggregate) != (len(o.Aggregates) > 0):
		return o, invalid("the merge rule aggregate needs aggregates, and no other rule takes them")
	}
	return o, nil
}

func checkColumns(schema *arrow.Schema, use string, accepts func(arrow.DataType) bool, names ...string) error {
	for i, name := range names {
		switch fields, ok := schema.FieldsByName(name); {
		case !ok:
			return invalid("there is no column %q for %s", name, use)
		case slices.Contains(names[:i], name):
			return invalid("column %q is named twice for %s", name, use)
		case !accepts(fields[0].Type):
			return invalid("column %q of type %s cannot be used for %s", name, fields[0].Type, use)
		}
	}
	return nil
}
