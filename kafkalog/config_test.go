package kafkalog_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestALiteralConfigLimitsOnlyWhatItNames(t *testing.T) {
	const day = 24 * time.Hour
	noBytes, noTime := kafkalog.DefaultConfig(), kafkalog.DefaultConfig()
	noBytes.RetentionBytes = 0
	noTime.RetentionMs = 0
	for name, test := range map[string]struct {
		config kafkalog.Config
		age    time.Duration
		kept   int64
	}{
		"no limit":              {kafkalog.Config{Policy: kafkalog.PolicyDelete}, 1000 * day, 5},
		"within a day":          {kafkalog.Config{Policy: kafkalog.PolicyDelete, RetentionMs: day.Milliseconds()}, time.Hour, 5},
		"after a day":           {kafkalog.Config{Policy: kafkalog.PolicyDelete, RetentionMs: day.Milliseconds()}, 2 * day, 0},
		"within a size":         {kafkalog.Config{Policy: kafkalog.PolicyDelete, RetentionBytes: 1 << 20}, 1000 * day, 5},
		"0 bytes on a default":  {noBytes, time.Hour, 0},
		"0 millis on a default": {noTime, time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			files := memfs.New()
			env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: files})
			defer func() { require.NoError(t, env.Close()) }()
			log, err := kafkalog.Open(env, "orders-0", kafkalog.Options{Config: test.config})
			require.NoError(t, err)
			now := time.Now()
			for i := range int64(5) {
				builder := batch.NewBuilder(batch.BuilderOptions{})
				builder.Add(now.UnixMilli()+i, nil, []byte("order"))
				built, err := builder.Build()
				require.NoError(t, err)
				_, err = log.Append(built, kafkalog.AppendOptions{})
				require.NoError(t, err)
			}
			_, err = files.Stat("orders-0/00000000000000000001.log")
			require.Error(t, err, "a batch does not get a segment of its own")

			opened := log.ConfigSnapshot()
			for _, c := range []kafkalog.Config{opened, test.config} {
				log.SetConfig(c)
				require.Equal(t, opened, log.ConfigSnapshot())
			}
			require.NoError(t, log.Tick(now.Add(test.age), log.LogEnd()))
			require.Equal(t, test.kept, log.LogEnd()-log.LogStart())
		})
	}
}
