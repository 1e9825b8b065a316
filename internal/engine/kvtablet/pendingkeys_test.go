package kvtablet

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPendingKeysAgreeWithASearchOfTheQueue(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 3))
	var keys pendingKeys
	var queue []*entry
	for range 5000 {
		entries := make([]entry, random.IntN(20))
		for i := range entries {
			entries[i].key = []byte{byte(random.IntN(100))}
			queue = append(queue, &entries[i])
		}
		keys.add(entries)
		count := min(random.IntN(21), len(queue))
		keys.dropOldest(count)
		queue = queue[count:]

		var want [100]*entry
		for _, e := range queue {
			want[e.key[0]] = e
		}
		for key, e := range want {
			if found := keys.newest([]byte{byte(key)}); found != e {
				require.Same(t, e, found)
			}
		}
	}
}
