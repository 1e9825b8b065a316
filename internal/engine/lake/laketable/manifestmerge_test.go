package laketable_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestARoundDoesNotWriteTheEntriesOfFinishedPartitionsAgain(t *testing.T) {
	bytesOfRounds := func(finished int64) int64 {
		f := newFixture(t, pairs)
		f.def.PartitionBy = []laketable.PartitionField{{Column: "k"}}
		write := func(partition int64) laketable.Change {
			b := laketable.Bucket{Partition: partition}
			return f.write(b, f.batch(b, f.rows(fmt.Sprintf("[%d,1]", partition))))
		}
		manifestBytes := func() (bytes int64) {
			for object, err := range objstore.Objects(f.ctx, f.storage.Store.List, "") {
				require.NoError(t, err)
				if strings.HasSuffix(object.Key, ".avro") {
					bytes += object.Size
				}
			}
			return bytes
		}
		var changes []laketable.Change
		for partition := range finished + 1 {
			changes = append(changes, write(partition))
		}
		f.commit(changes...)
		before := manifestBytes()
		const rounds = 30
		for range rounds {
			f.commit(write(finished))
			f.maintain(0)
		}
		require.Len(t, f.engineLines(), int(finished)+1+rounds)
		require.Len(t, f.engine().Offsets(f.engine().Current()), int(finished)+1)
		return manifestBytes() - before
	}
	require.Less(t, bytesOfRounds(250), bytesOfRounds(1)*13/10)
}
