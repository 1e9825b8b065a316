package tablecatalog

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	defaultLakeFreshness = time.Minute
	defaultLogRetention  = 24 * time.Hour
	maxDurationMs        = math.MaxInt64 / int64(time.Millisecond)
)

// LakeCheck returns an error if a table's Iceberg copy cannot represent it after a change. before is nil for a new table. Of
// after, only the options and the schemas are set.
type LakeCheck func(before, after *Table) error

// LakeRenumbering finds the fields that need a new id in a lake.
type LakeRenumbering interface {
	// Unpromotable returns those whose new type Iceberg cannot promote to.
	Unpromotable(from, to arrowcast.Version) []int32
	// Unportable returns those that some engine cannot read unless they are renumbered.
	Unportable(arrowcast.Version) []int32
}

// nextSchema returns the version that an alteration makes. Widened fields are renumbered whether or not the table has a lake, which
// may be switched on at the same time.
func (c *Catalog) nextSchema(t *Table, a protocol.Alteration) (proposal, error) {
	if c.lakeRenumbering == nil {
		return t.nextSchema(a, false)
	}
	portable := alterLake(t.Options, a).LakePortableTypes
	converts := portable && len(c.lakeRenumbering.Unportable(t.Newest())) > 0
	next, err := t.nextSchema(a, converts)
	if err != nil || next.message == nil {
		return next, err
	}
	ids := c.lakeRenumbering.Unpromotable(t.Newest(), next.Version)
	if portable {
		ids = append(ids, c.lakeRenumbering.Unportable(next.Version)...)
	}
	if len(ids) == 0 {
		return next, nil
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if next.message, err = withRenumbering(next.message, ids); err != nil {
		return next, err
	}
	next.Schema = arrowcast.WithRenumbering(next.Schema, ids)
	next.Version = next.After(t.Newest())
	return next, nil
}

// renumberFirst returns the schema to store for a new table.
func (c *Catalog) renumberFirst(message []byte, proposed *Table) ([]byte, error) {
	if !proposed.Options.LakePortableTypes || c.lakeRenumbering == nil {
		return message, nil
	}
	ids := c.lakeRenumbering.Unportable(proposed.Newest())
	if len(ids) == 0 {
		return message, nil
	}
	return withRenumbering(message, ids)
}

func withRenumbering(message []byte, ids []int32) ([]byte, error) {
	stored, err := arrowbatch.DecodeSchema(message)
	if err != nil {
		return nil, err
	}
	message = arrowbatch.EncodeSchema(arrowcast.WithRenumbering(stored, ids))
	if _, err := tableschema.Decode(message); err != nil {
		return nil, invalid("%v", err)
	}
	return message, nil
}

// checkLake is called before a table gets new options or a new schema.
func (c *Catalog) checkLake(before, after *Table) error {
	if before != nil && before.Options.LakePortableTypes && after.Options.Lake && !after.Options.LakePortableTypes {
		return invalid("the portable types of a lake cannot be switched off")
	}
	if c.lakeCheck == nil {
		return nil
	}
	if err := c.lakeCheck(before, after); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// proposedTable returns the options and schema of a table that is to be created.
func proposedTable(schema *arrow.Schema, encoded []byte, options protocol.Options) *Table {
	decoded, _ := tableschema.Decode(encoded) // encodeSchema has read it
	ids := tableschema.FieldIDs{}.Next(decoded)
	return &Table{Options: options, Versions: []arrowcast.Version{{Schema: schema, Fields: ids.Columns, Nested: ids.Nested}}, fieldIDs: ids}
}

// proposed returns the options and schemas that the table has once a proposal is stored.
func (t *Table) proposed(next proposal, options protocol.Options) *Table {
	if next.message == nil {
		return &Table{Options: options, Versions: t.Versions, fieldIDs: t.fieldIDs}
	}
	return &Table{Options: options, Versions: append(slices.Clip(t.Versions), next.Version), fieldIDs: next.fieldIDs}
}

// alterLake applies an alteration to the lake's options. Switching the lake off forgets its settings.
func alterLake(o protocol.Options, a protocol.Alteration) protocol.Options {
	o.Lake = *cmp.Or(a.Lake, &o.Lake)
	if !o.Lake {
		o.LakeFreshnessMs = 0
		o.LogRetentionMs = 0
		o.LakeHistoryMs = 0
		o.LakeStaleReads = false
		o.LakePortableTypes = false
		o.SortBy = nil
		o.BloomFilter = nil
	}
	if a.SortBy != nil {
		o.SortBy = a.SortBy
	}
	if a.BloomFilter != nil {
		o.BloomFilter = a.BloomFilter
	}
	o.LakeFreshnessMs = *cmp.Or(a.LakeFreshnessMs, &o.LakeFreshnessMs)
	o.LogRetentionMs = *cmp.Or(a.LogRetentionMs, &o.LogRetentionMs)
	o.LakeHistoryMs = *cmp.Or(a.LakeHistoryMs, &o.LakeHistoryMs)
	o.LakeStaleReads = *cmp.Or(a.LakeStaleReads, &o.LakeStaleReads)
	o.LakePortableTypes = *cmp.Or(a.LakePortableTypes, &o.LakePortableTypes)
	return o
}

// resolveLake checks the lake's options and fills in their defaults.
func resolveLake(o protocol.Options) (protocol.Options, error) {
	keyed := len(o.PrimaryKey) > 0
	switch {
	case o.LakeFreshnessMs < 0 || o.LogRetentionMs < 0 || o.LakeHistoryMs < 0:
		return o, invalid("the lake freshness, the lake history and the log retention cannot be negative")
	case !o.Lake && (o.LakeFreshnessMs > 0 || o.LogRetentionMs > 0):
		return o, invalid("the lake freshness and the log retention need the option lake")
	case !o.Lake && (o.LakeHistoryMs > 0 || o.LakeStaleReads || o.LakePortableTypes):
		return o, invalid("the lake history, stale reads and portable types need the option lake")
	case !o.Lake && len(o.SortBy)+len(o.BloomFilter) > 0:
		return o, invalid("a sort order and Bloom filters need the option lake")
	case !o.Lake:
		return o, nil
	case keyed && o.LogRetentionMs > 0:
		return o, invalid("the lake has no changelog, so a primary-key table takes no log retention: bound its changelog with the retention")
	}
	o.LakeFreshnessMs = min(cmp.Or(o.LakeFreshnessMs, defaultLakeFreshness.Milliseconds()), maxDurationMs)
	o.LakeHistoryMs = min(o.LakeHistoryMs, maxDurationMs)
	if !keyed {
		o.LogRetentionMs = min(cmp.Or(o.LogRetentionMs, defaultLogRetention.Milliseconds()), maxDurationMs)
	}
	return o, nil
}
