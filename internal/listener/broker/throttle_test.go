package broker

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

func TestByteQuotasHoldAClientThatIgnoresThrottleTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, size, count = 50_000, 20_000, 100
		r := newSecuredRig(t)
		topic, alice := r.topic("t", 1, nil), r.as("alice")
		r.Allow(auth.All, auth.Topic("t"))
		r.Limit(quota.Produce, limit)
		r.Limit(quota.Fetch, limit)

		began, throttle := time.Now(), int32(0)
		for range count {
			throttle = do[*kmsg.ProduceResponse](alice, produceTo(13, topic, 0, -1, records(strings.Repeat("x", size)))).ThrottleMillis
		}
		require.InEpsilon(t, 1000*size/limit, throttle, 0.05)
		require.InEpsilon(t, limit, size*count/time.Since(began).Seconds(), 0.05)

		began = time.Now()
		for offset := 0; offset < count; {
			offset += len(values(t, alice.fetchOne(fetchFrom(13, topic, 0, int64(offset))).RecordBatches))
		}
		require.InEpsilon(t, limit, size*count/time.Since(began).Seconds(), 0.05)

		again := do[*kmsg.FetchResponse](r.as("alice"), fetchFrom(13, topic, 0, 0))
		require.Positive(t, again.ThrottleMillis)
		require.Empty(t, again.Topics[0].Partitions[0].RecordBatches, "a new connection does not escape the quota")
		require.Zero(t, do[*kmsg.FetchResponse](r.as("admin"), fetchFrom(13, topic, 0, 0)).ThrottleMillis)
	})
}

func TestRequestTimeBeyondTheQuotaIsThrottled(t *testing.T) {
	r := newSecuredRig(t)
	r.Limit(quota.Request, 1e-12)
	alice := r.as("alice")
	require.Zero(t, do[*kmsg.MetadataResponse](alice, metadataOf(12, false)).ThrottleMillis)
	require.EqualValues(t, maxRequestPause.Milliseconds(), do[*kmsg.MetadataResponse](alice, metadataOf(12, false)).ThrottleMillis)
}
