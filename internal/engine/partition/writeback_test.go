package partition

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWriteBackOfEvenlyLoadedLogsIsSpreadOutAndKeepsUp(t *testing.T) {
	for _, logs := range []int64{2, 12, 1000} {
		for _, appended := range []int64{1 << 10, 10_000, journalLogBytes} {
			var pacer writeBackPacer
			pending, most := make([]int64, logs), 8*max(writeBackBytes, appended)
			for range 2000 {
				var burst, total int64
				for i := range pending {
					pending[i] += appended
					if pacer.due(appended, pending[i]) {
						burst, pending[i] = burst+pending[i], 0
					}
					total += pending[i]
				}
				require.LessOrEqual(t, burst, 2*logs*appended+most)
				require.LessOrEqual(t, total, 2*logs*writeBackBytes)
			}
		}
	}
}
