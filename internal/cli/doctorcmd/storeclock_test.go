package doctorcmd

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestAStoreWithAnotherTimeGetsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for storeLead, want := range map[time.Duration]string{time.Second: "agrees", time.Hour: "1h0m0s behind", -time.Hour: "1h0m0s ahead of"} {
			trial := &storeTrial{store: mem.NewBucket(func() time.Time { return time.Now().Add(storeLead) }).Open()}
			finding := trial.compareClocks(t.Context())
			require.Contains(t, finding.Detail, want)
			require.Equal(t, want != "agrees", finding.Status == StatusWarn)
		}
	})
}
