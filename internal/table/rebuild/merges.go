package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
)

const mergeReason = "rows have the same new primary key, and would merge"

// newKey is the new primary key of one row.
type newKey struct {
	encoded []byte // valid during the call
	hash    uint64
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
	stop.Reason += "; --allow-loss merges them"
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

func (s *Service) eachNewKey(ctx context.Context, t *tablecatalog.Table, p *plan, visit func(newKey)) error {
	toKeys, err := p.newKeyTransform(t.Newest().Schema, p.schema)
	if err != nil {
		return err
	}
	columns := slices.Concat(toKeys.inputNames(), t.Options.PrimaryKey)
	slices.Sort(columns)
	return s.eachRow(ctx, t, slices.Compact(columns), func(rows arrow.RecordBatch, name func(int64) string) error {
		parts, err := toKeys.apply(rows, name)
		var before int64
		for _, part := range parts {
			var row int64
			key := newKey{describe: func() (string, string) { return describeKey(part, p.options.PrimaryKey, row), name(before + row) }}
			keys := rowcodec.NewKeys(part, p.options.PrimaryKey)
			for ; row < part.NumRows(); row++ {
				key.encoded = keys.Append(key.encoded[:0], int(row))
				key.hash = xxhash.Sum64(key.encoded)
				visit(key)
			}
			before += row
		}
		return err
	})
}
