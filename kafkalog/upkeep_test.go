package kafkalog_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const hourMs = 3_600_000

// keptLog is a log on a clock that the test moves.
type keptLog struct {
	t     *testing.T
	files *memfs.FS
	log   *kafkalog.Log
	now   time.Time
}

func openKept(t *testing.T, c kafkalog.Config) *keptLog {
	k := &keptLog{t: t, files: memfs.New(), now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: k.files, Now: func() time.Time { return k.now }})
	t.Cleanup(func() { require.NoError(t, env.Close()) })
	var err error
	k.log, err = kafkalog.Open(env, "orders-0", kafkalog.Options{Config: c})
	require.NoError(t, err)
	return k
}

func (k *keptLog) add(key string, value []byte) {
	_, err := k.log.AppendRecords(k.t.Context(), kafkalog.AppendOptions{}, kafkalog.Record{Key: []byte(key), Value: value})
	require.NoError(k.t, err)
}

func (k *keptLog) pass(d time.Duration) {
	require.NoError(k.t, k.log.Sync()) // no roll then reads the clock
	k.now = k.now.Add(d)
	require.NoError(k.t, k.log.Upkeep(k.t.Context(), k.now))
}

// stored returns the bytes of all files, those that wait for their deletion included.
func (k *keptLog) stored() string {
	entries, err := k.files.List("orders-0")
	require.NoError(k.t, err)
	var all strings.Builder
	for _, e := range entries {
		data, err := vfs.ReadFile(k.files, "orders-0/"+e.Name())
		require.NoError(k.t, err)
		all.Write(data)
	}
	return all.String()
}

func TestUpkeepRemovesADeletedValueFromAQuietLog(t *testing.T) {
	for name, c := range map[string]struct {
		lagMs int64
		wait  time.Duration
	}{"by the lag": {hourMs, 2 * time.Hour}, "by the age of segments": {0, 8 * 24 * time.Hour}} {
		t.Run(name, func(t *testing.T) {
			config := kafkalog.DefaultConfig()
			config.Policy = kafkalog.PolicyCompact
			if c.lagMs > 0 {
				config.MaxCompactionLagMs = c.lagMs
			}
			k := openKept(t, config)
			k.add("ana", []byte("secret"))
			k.add("bob", []byte("current"))
			k.add("ana", nil)
			k.pass(time.Minute)
			require.Contains(t, k.stored(), "secret")
			k.pass(c.wait)
			k.pass(2 * time.Minute)
			require.NotContains(t, k.stored(), "secret")
			require.Contains(t, k.stored(), "current")
			k.pass(25 * time.Hour)
			k.pass(2 * time.Minute)
			require.NotContains(t, k.stored(), "ana", "the tombstone goes too")
		})
	}
}

func TestALiteralRetentionTakesEffectAlthoughNoSegmentFills(t *testing.T) {
	for name, config := range map[string]kafkalog.Config{"age": {RetentionMs: hourMs}, "size": {RetentionBytes: 480}} {
		t.Run(name, func(t *testing.T) {
			k := openKept(t, config)
			for i := range 40 { // batches of about 80 bytes, six an hour
				k.add("key", fmt.Appendf(nil, "value-%02d", i))
				k.pass(10 * time.Minute)
				stored := k.stored()
				require.Contains(t, stored, fmt.Sprintf("value-%02d", max(i-4, 0)))
				require.NotContains(t, stored, fmt.Sprintf("value-%02d", i-14))
			}
		})
	}
}

func TestARetentionThatThePolicyIgnoresIsRefused(t *testing.T) {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	defer func() { require.NoError(t, env.Close()) }()
	literal := kafkalog.Config{Policy: kafkalog.PolicyCompact, RetentionMs: hourMs}
	_, err := kafkalog.Open(env, "orders-0", kafkalog.Options{Config: literal})
	require.ErrorIs(t, err, kafkalog.ErrInvalidArgument)
	require.ErrorContains(t, err, "PolicyDelete")

	config := kafkalog.DefaultConfig()
	config.Policy, config.RetentionBytes = kafkalog.PolicyCompact, 1<<20
	k := openKept(t, config)
	require.ErrorIs(t, k.log.Upkeep(t.Context(), k.now), kafkalog.ErrInvalidArgument)
}
