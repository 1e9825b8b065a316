package capture

import (
	"context"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// A table without a key is a multiset: its n equal rows share a hash, and have the numbers below n. An insert takes the next number,
// and a delete the last. The hash alone picks the bucket, so a bucket's position says which of these changes it has.

// firstNumber is the text of the number that a change has until [target.numberRows] has run.
var firstNumber = []byte("0")

func (l *layout) isMultiset() bool { return l.columns[l.key[0]].Number == pgsource.HashColumn }

func numberCell(number int64) []byte { return binary.LittleEndian.AppendUint64(nil, uint64(number)) }

func multisetKey(hash string, number int64) string {
	return string(rowcodec.AppendCell(rowcodec.AppendCell(nil, append([]byte{}, hash...)), numberCell(number)))
}

func hashOfKey(key string) string {
	hash, _ := rowcodec.NextCell([]byte(key))
	return string(hash)
}

func numberOfKey(key string) int64 {
	return int64(binary.LittleEndian.Uint64([]byte(key[len(key)-8:])))
}

// withNumber takes a row with the number 0, and leaves it as it is.
func (l *layout) withNumber(row []byte, number int64) []byte {
	if number == 0 {
		return row
	}
	row = slices.Clone(row)
	copy(splitCells(row, len(l.columns))[l.key[1]], numberCell(number))
	return row
}

// setHash takes the text of each field.
func (l *layout) setHash(texts [][]byte, hash *pgsource.RowHash) {
	for _, field := range l.hashed {
		hash.Add(l.columns[field].Number, texts[field])
	}
	texts[l.key[0]] = hash.Finish()
}

// numberRows gives changes of the stream their numbers, and drops the deletes of rows that a copy has yet to bring.
func (t *target) numberRows(ctx context.Context, changes []change) ([]change, error) {
	hashes := make([]string, len(changes))
	for i := range changes {
		hashes[i] = hashOfKey(t.keyOf(changes[i].row))
	}
	counts, err := countEqualRows(hashes, func(keys []string, found func(key string)) error {
		return t.lookUp(ctx, keys, func(key string, _ []byte) { found(key) })
	})
	if err != nil {
		return nil, err
	}
	kept := changes[:0]
	for i, c := range changes {
		number := counts[hashes[i]]
		switch {
		case !c.isDelete:
			counts[hashes[i]]++
		case number == 0:
			continue
		default:
			number--
			counts[hashes[i]] = number
		}
		c.row = t.withNumber(c.row, number)
		kept = append(kept, c)
	}
	return kept, nil
}

// countEqualRows finds the first free number of each hash, by doubling and then halving. Most hashes take one or two lookups.
func countEqualRows(hashes []string, lookUp func(keys []string, found func(key string)) error) (map[string]int64, error) {
	type bounds struct{ least, most int64 } // most is -1 until a number is found free
	open := map[string]bounds{}
	for _, hash := range hashes {
		open[hash] = bounds{most: -1}
	}
	counts := map[string]int64{}
	for len(open) > 0 {
		isStored := map[string]bool{}
		for hash, b := range open {
			number := max(2*b.least-1, 0)
			if b.most >= 0 {
				number = (b.least + b.most) / 2
			}
			isStored[multisetKey(hash, number)] = false
		}
		if err := lookUp(slices.Collect(maps.Keys(isStored)), func(key string) { isStored[key] = true }); err != nil {
			return nil, err
		}
		for key, exists := range isStored {
			hash := hashOfKey(key)
			b := open[hash]
			if exists {
				b.least = numberOfKey(key) + 1
			} else {
				b.most = numberOfKey(key)
			}
			open[hash] = b
			if b.least == b.most {
				counts[hash] = b.least
				delete(open, hash)
			}
		}
	}
	return counts, nil
}

// equalRows is one hash in a chunk of a multiset.
type equalRows struct {
	hash string
	// row has the number 0. It is nil if the source's snapshot had none, so that the stream has stored all count rows.
	row   []byte
	count int64
	// The table's rows have numbers below stored, or else one of strays, which someone else has written.
	stored int64
	strays []int64
}

// addKey takes the table's keys in their order.
func (g *equalRows) addKey(key string) {
	if number := numberOfKey(key); number != g.stored {
		g.strays = append(g.strays, number)
	}
	g.stored++
}

// entries yields one for each number that the table has or should have.
func (g *equalRows) entries(l *layout) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		end := max(g.count, g.stored)
		for number := range end {
			e := entry{key: multisetKey(g.hash, number), isUnknown: number < g.count && g.row == nil}
			if number < g.count && g.row != nil {
				e.row = l.withNumber(g.row, number)
			}
			if !yield(e) {
				return
			}
		}
		for _, number := range g.strays {
			if (number < 0 || number >= end) && !yield(entry{key: multisetKey(g.hash, number)}) {
				return
			}
		}
	}
}

// parts yields a chunk in pieces with entries. One hash may have any number of rows.
func (c *chunk) parts() iter.Seq[*chunk] {
	return func(yield func(*chunk) bool) {
		part := &chunk{layout: c.layout, entries: c.entries, index: c.index, verification: c.verification}
		for i := range c.groups {
			for e := range c.groups[i].entries(c.layout) {
				part.entries = append(part.entries, e)
				part.bytes += len(e.row)
				if len(part.entries) < maxChunkRows && part.bytes < maxChunkBytes {
					continue
				}
				if !yield(part) {
					return
				}
				part = &chunk{layout: c.layout, verification: c.verification}
			}
		}
		yield(part)
	}
}
