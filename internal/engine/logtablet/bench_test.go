package logtablet_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/objstore"
)

// BenchmarkRequests counts the PUTs of lone appends, and the probes of the worst timestamp lookup among them.
func BenchmarkRequests(b *testing.B) {
	f := tablettest.New(b, schema)
	r := &rig{f, f.Open(), b, b.Context()}
	first := r.fill(b.N)
	r.reopen()
	b.ReportMetric(float64(f.Objects.Count(objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpFinish))/float64(b.N), "PUTs/append(max1.2)")
	worst := int64(0)
	for i := range int64(b.N) {
		_, err := r.OffsetForTimestamp(r.ctx, first+1000*i)
		require.NoError(b, err)
		worst = max(worst, f.Options.Counters.Probes.Swap(0))
	}
	b.ReportMetric(float64(worst), "probes")
	b.ReportMetric(math.Log2(float64(b.N))+2, "max-probes")
}
