package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// MergeFault is in the reason of a rebuild that has stopped because keys repeat.
	MergeFault  = "rows have the same new primary key, and would merge"
	mergeReason = MergeFault + "; --keep first or --keep last chooses among them"
)

// newKey is the new primary key of one row.
type newKey struct {
	encoded []byte // valid during the call
	hash    uint64
	// position is the index of the row in the batch that was read.
	position int32
	// rank returns that of the row under the plan's [keepRule]. It ends in the old primary key, and is valid during the call.
	rank func() []byte
	// describe returns the key's values, and which old row has them.
	describe func() (key, row string)
}

// findMerges returns a [*StopError] if rows of a table have the same new primary key. To bound its memory, it keeps only hashes, and
// reads the keys once for each share of them that fits.
func (s *Service) findMerges(ctx context.Context, t *tablecatalog.Table, p *plan) error {
	rows, err := s.countRows(ctx, t)
	if err != nil {
		return err
	}
	const hashBytes = 8
	shares := uint64(rows*hashBytes/s.slotBytes() + 1)
	hashes := make([]uint64, 0, uint64(rows)/shares*17/16)
	for share := range shares {
		hashes = hashes[:0]
		err := s.eachNewKey(ctx, t, p, func(key newKey) {
			if key.hash%shares == share {
				hashes = append(hashes, key.hash)
			}
		})
		if err != nil {
			return err
		}
		findings, err := s.nameMerges(ctx, t, p, repeated(hashes))
		if err != nil {
			return err
		}
		if findings != nil {
			return &StopError{Reason: mergeReason, Findings: findings}
		}
	}
	return nil
}

// findRefillMerges names the rows that a refill would merge, as far as the old table's values tell: records can give the new key others.
func (s *Service) findRefillMerges(ctx context.Context, t *tablecatalog.Table, p *plan) *StopError {
	isNew := func(name string) bool { return len(p.inputs[name]) == 0 }
	if !p.mayMerge() || slices.ContainsFunc(p.options.PrimaryKey, isNew) {
		return nil
	}
	stop, stops := errors.AsType[*StopError](s.findMerges(ctx, t, p))
	if !stops || stop.Reason != mergeReason {
		return nil
	}
	stop.Reason = MergeFault + "; --allow-loss merges them"
	return stop
}

// repeated sorts hashes, and returns some that appear twice: more than are named, since different keys can share a hash.
func repeated(hashes []uint64) map[uint64]bool {
	slices.Sort(hashes)
	found := map[uint64]bool{}
	for i := 1; i < len(hashes) && len(found) < 100*maxFindings; i++ {
		if hashes[i] == hashes[i-1] {
			found[hashes[i]] = true
		}
	}
	return found
}

// nameMerges compares the keys that have some hashes.
func (s *Service) nameMerges(ctx context.Context, t *tablecatalog.Table, p *plan, hashes map[uint64]bool) (findings []string, err error) {
	if len(hashes) == 0 {
		return nil, nil
	}
	first := map[string]string{}
	err = s.eachNewKey(ctx, t, p, func(key newKey) {
		if !hashes[key.hash] || len(findings) == maxFindings {
			return
		}
		values, row := key.describe()
		if other, taken := first[string(key.encoded)]; taken {
			findings = append(findings, shorten(fmt.Sprintf("%s and %s both have %s", other, row, values)))
		} else {
			first[string(key.encoded)] = row
		}
	})
	return findings, err
}

// eachNewKey visits the rows of a table that match the plan's condition.
func (s *Service) eachNewKey(ctx context.Context, t *tablecatalog.Table, p *plan, visit func(newKey)) error {
	keys, err := p.newKeyReader(t, p.schema)
	if err != nil {
		return err
	}
	return s.eachRow(ctx, t, flightrpc.Selection{Columns: keys.columns}, func(rows arrow.RecordBatch, name func(int64) string) error {
		return keys.each(ctx, rows, name, visit)
	})
}

// keyReader finds the new primary keys of old rows. It is not safe for concurrent use.
type keyReader struct {
	plan   *plan
	oldKey []string
	toKeys *transform
	// columns are the old ones that it needs.
	columns []string
}

func (p *plan) newKeyReader(old *tablecatalog.Table, to *arrow.Schema) (*keyReader, error) {
	toKeys, err := p.newKeyTransform(old.Newest().Schema, to, p.keepRule.columns()...)
	if err != nil {
		return nil, err
	}
	columns := slices.Concat(toKeys.inputNames(), old.Options.PrimaryKey, p.where.columns())
	slices.Sort(columns)
	return &keyReader{plan: p, oldKey: old.Options.PrimaryKey, toKeys: toKeys, columns: slices.Compact(columns)}, nil
}

// each visits the rows that match the plan's condition.
func (r *keyReader) each(ctx context.Context, all arrow.RecordBatch, name func(int64) string, visit func(newKey)) error {
	rows, positions, err := r.plan.where.apply(ctx, all)
	if err != nil {
		return err
	}
	parts, err := r.toKeys.apply(rows, nameAt(positions, name))
	newNames := r.plan.options.PrimaryKey
	oldKeys := rowcodec.NewKeys(all, r.oldKey)
	var key newKey
	var rank []byte
	for _, part := range parts {
		var row int64
		appendRank := r.plan.keepRule.ranks(part)
		key.rank = func() []byte {
			rank = oldKeys.Append(appendRank(rank[:0], int(row)), int(key.position))
			return rank
		}
		key.describe = func() (string, string) { return describeKey(part, newNames, row), name(int64(key.position)) }
		keys := rowcodec.NewKeys(part, newNames)
		for ; row < part.NumRows(); row++ {
			key.encoded = keys.Append(key.encoded[:0], int(row))
			key.hash = xxhash.Sum64(key.encoded)
			key.position = positions[row]
			visit(key)
		}
		positions = positions[row:]
	}
	return err
}
