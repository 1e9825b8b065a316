package rebuild

import (
	"context"
	"fmt"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// Of a primary-key table's rows with one new primary key, the [keepRule] chooses one. Rows and changes are copied as if there were
// no duplicates, so such a key ends a pass with any of its rows, or with none if one of them was deleted. The pass then writes the right
// ones again. It saves its positions only after that, so that an interrupted one is repeated.

// maxTouchedBytes makes few keys collide among the changes of a pass.
const maxTouchedBytes = 4 << 20

// touchedKeys tells which new keys a pass may have left wrong. It may name too many. It is safe for concurrent use.
type touchedKeys struct {
	mu sync.Mutex
	// bits has one for the hash of each changed key. It is nil before the first.
	bits []byte
	size int
	// copiedRows is set if the pass has copied current rows, so that any key with several rows may be wrong.
	copiedRows bool
}

func (t *touchedKeys) add(parts []arrow.RecordBatch, key []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bits == nil {
		t.bits = make([]byte, t.size)
	}
	var encoded []byte
	for _, rows := range parts {
		keys := rowcodec.NewKeys(rows, key)
		for row := range int(rows.NumRows()) {
			encoded = keys.Append(encoded[:0], row)
			bitutil.SetBit(t.bits, t.bitOf(xxhash.Sum64(encoded)))
		}
	}
}

func (t *touchedKeys) addCopy() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.copiedRows = true
}

func (t *touchedKeys) bitOf(hash uint64) int { return int(hash >> 32 % uint64(8*t.size)) }

// has may be called once the pass has copied everything.
func (t *touchedKeys) has(hash uint64) bool {
	return t.bits != nil && bitutil.BitIsSet(t.bits, t.bitOf(hash))
}

// passOverKeys is copyBuckets for a primary-key table whose duplicates are left out.
func (c *copier) passOverKeys(ctx context.Context, behind []*bucketCopy, ends map[bucket]int64, saves bool) error {
	c.touched = &touchedKeys{size: int(min(c.attempt.service.slotBytes()/8, maxTouchedBytes))}
	if err := c.copyBuckets(ctx, behind, ends, saves); err != nil {
		return err
	}
	if err := c.restoreChoices(ctx); err != nil || !saves {
		return err
	}
	for _, copying := range behind {
		if err := copying.save(ctx); err != nil {
			return err
		}
	}
	return nil
}

// restoreChoices writes the rows that stay, for the keys that a pass may have left wrong. It reads the current rows, which may be newer than
// the pass; the next one then touches their keys again.
func (c *copier) restoreChoices(ctx context.Context) error {
	a := c.attempt
	touched := c.touched
	if touched.bits == nil && !touched.copiedRows {
		return nil
	}
	old, err := a.o.Catalog.ByID(a.old.ID) // with its latest partitions
	if err != nil {
		return err
	}
	if old.Newest().ID != a.old.Newest().ID {
		return errSchemaChanged
	}
	scan := func(visit func(key, rank []byte)) error {
		return a.service.eachNewKey(ctx, old, a.plan, func(key newKey) {
			if touched.copiedRows || touched.has(key.hash) {
				visit(key.encoded, key.rank())
			}
		})
	}
	return a.service.choose(a.plan.keepRule.replaces, scan, func(choices map[string]choice) error {
		oldKeys := map[string]bool{}
		for key, one := range choices {
			if one.hasMore || touched.has(xxhash.Sum64String(key)) {
				_, oldKey := splitRank(one.rank)
				oldKeys[string(oldKey)] = true
			}
		}
		if len(oldKeys) == 0 {
			return nil
		}
		for b := range bucketsOf(old) {
			if err := c.copyAgain(ctx, b, oldKeys); err != nil && !a.service.isGone(ctx, b, err) {
				return fmt.Errorf("%s: %w", b, err)
			}
		}
		return nil
	})
}

// copyAgain writes those current rows of a bucket that have some encoded primary keys.
func (c *copier) copyAgain(ctx context.Context, b bucket, oldKeys map[string]bool) error {
	a := c.attempt
	copying, err := c.bucketCopy(b)
	if err != nil {
		return err
	}
	toRows, err := a.plan.newTransform(a.old.Newest().Schema, a.staged.Newest().Schema)
	if err != nil {
		return err
	}
	ticket := b.ticket(a.old)
	ticket.Snapshot = true
	ticket.MarkWriteTimes = a.keepsWriteTimes()
	return copying.eachChunk(ctx, ticket, nil, func(ch *chunk) error {
		rows := ch.rows()
		keys := rowcodec.NewKeys(rows, a.old.Options.PrimaryKey)
		var positions []int32
		var encoded []byte
		for row := range int(rows.NumRows()) {
			encoded = keys.Append(encoded[:0], row)
			if oldKeys[string(encoded)] {
				positions = append(positions, int32(row))
			}
		}
		chosen, err := copying.numberCurrentRows(ch, positions, a.stagedMs()) // or the latest time that the new bucket has
		if err != nil {
			return err
		}
		return copying.convertAndWrite(ctx, toRows, chosen)
	})
}
