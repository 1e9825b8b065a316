package rebuild

import (
	"context"
	"maps"

	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// choice is the row that stays among those with one new primary key.
type choice struct {
	// rank names the row, and orders it among the others.
	rank    string
	hasMore bool
}

// choiceBytes is the memory of an entry in a map of choices, without its texts.
const choiceBytes = 80

// rankedScan passes the encoded new key and the rank of each of some rows. Both are valid during the call.
type rankedScan func(visit func(key, rank []byte)) error

// share is the keys whose hashes leave a remainder.
type share struct{ remainder, modulus uint64 }

func (s share) has(hash uint64) bool { return hash%s.modulus == s.remainder }

// choose finds the row with the lowest or highest rank for each key. If the keys need more than half of a rebuild's memory, it halves
// its share of them and scans again for the rest. use gets the choices of each share.
func (s *Service) choose(keep string, scan rankedScan, use func(map[string]choice) error) error {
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
			if !isKnown || (string(rank) < c.rank) == (keep == protocol.KeepFirst) {
				c.rank = string(rank)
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
	err = s.choose(p.keepRule, scan, func(choices map[string]choice) error {
		keys += int64(len(choices))
		return nil
	})
	return keys, err
}
