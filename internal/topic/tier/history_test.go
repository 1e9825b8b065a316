package tier

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/kafkalog"
)

func TestALogThatLostItsEpochsReadsOnlyTheLatestHistory(t *testing.T) {
	for name, c := range map[string]struct{ discarded, latest, want string }{
		"equal segments":         {"a|b|c|d", "B|C|D", "aBC"},
		"shorter discarded ones": {"a|b|c|d|e", "BCD|E", "aBCD"},
		"a longer discarded one": {"a|bcd|e|f", "B|C|D", "aBC"},
		"staggered segments":     {"a|bc|de|f", "B|CD|EF|G", "aBCDEF"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, old *host) {
				old.write(c.discarded)
				old.maintain()
				unclean := old.newHost()
				unclean.write("a|")
				unclean.cutPower(1)
				unclean.write(c.latest)
				unclean.maintain()

				commands, err := RecoverCheckpoints(t.Context(), old.store, old.ClusterID(), old.View())
				require.NoError(t, err)
				require.Empty(t, commands)
				start, end := Stored(old.View(), topicID, 0)
				recovered := old.newHost()
				require.NoError(t, recovered.log.Segments().ResetToTier(start, kafkalog.TierState{End: end}))
				recovered.cutPower(1)
				require.Equal(t, c.want, recovered.text())

				// A discarded object can outlive the one that replaced its first records.
				for start := 1; start <= len(c.want); start++ {
					_, err := recovered.log.Trim(int64(start))
					require.NoError(t, err)
					recovered.maintain()
					require.Equal(t, c.want[start:], recovered.text())
				}
			})
		})
	}
}
