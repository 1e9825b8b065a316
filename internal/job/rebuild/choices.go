package rebuild

import (
	"context"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// choice is the row that stays among those with one new primary key.
type choice struct {
	// rank names the row, and orders it among the others.
	rank    []byte
	hasMore bool
}

// choiceBytes is the memory of an entry in a map of choices, without its texts.
const choiceBytes = 80

// rankedScan passes the encoded new key and the rank of each of some rows. Both are valid during the call.
type rankedScan func(visit func(key, rank []byte)) error

// share is the keys whose hashes leave a remainder.
type share struct{ remainder, modulus uint64 }

func (s share) has(hash uint64) bool { return hash%s.modulus == s.remainder }

// choose finds for each key the row that no other replaces. If the keys need more than half of a rebuild's memory, it halves
// its share of them and scans again for the rest. use gets the choices of each share.
func (s *Service) choose(replaces func(rank, kept []byte) bool, scan rankedScan, use func(map[string]choice) error) error {
	limit := int(s.slotBytes() / 2)
	for pending := []share{{modulus: 1}}; len(pending) > 0; {
		current := pending[0]
		pending = pending[1:]
		choices := map[string]choice{}
		bytes := 0
		isOutside := func(key string, c choice) bool {
			if current.has(xxhash.Sum64String(key)) {
				return false
			}
			bytes -= choiceBytes + len(key) + len(c.rank)
			return true
		}
		err := scan(func(key, rank []byte) {
			if !current.has(xxhash.Sum64(key)) {
				return
			}
			c, isKnown := choices[string(key)]
			bytes -= len(c.rank)
			if !isKnown || replaces(rank, c.rank) {
				c.rank = slices.Clone(rank)
			}
			bytes += len(c.rank)
			c.hasMore = isKnown
			choices[string(key)] = c
			if !isKnown {
				bytes += choiceBytes + len(key)
			}
			for bytes > limit && len(choices) > 1 {
				pending = append(pending, share{remainder: current.remainder + current.modulus, modulus: 2 * current.modulus})
				current.modulus *= 2
				maps.DeleteFunc(choices, isOutside)
			}
		})
		if err == nil {
			err = use(choices)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// countNewKeys returns how many different new primary keys the rows of a table have.
func (s *Service) countNewKeys(ctx context.Context, t *tablecatalog.Table, p *plan) (keys int64, err error) {
	scan := func(visit func(key, rank []byte)) error {
		return s.eachNewKey(ctx, t, p, func(key newKey) { visit(key.encoded, nil) })
	}
	err = s.choose(func(_, _ []byte) bool { return false }, scan, func(choices map[string]choice) error {
		keys += int64(len(choices))
		return nil
	})
	return keys, err
}
