//go:build peers

package heavy

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

const mirroredRecords, mirroredRecordBytes, mirroredPartitions = 500_000, 1000, 6

// measureCopy times the copy from when its first records are seen in the target, so that the start of a JVM does not count.
func measureCopy(b *testing.B, target *server.Server, pids ...int) {
	admin := kadm.NewClient(mirrorClient(b, target))
	var began time.Time
	var cpuBefore time.Duration
	var first, copied int64
	for deadline := time.Now().Add(15 * time.Minute); copied < mirroredRecords; time.Sleep(20 * time.Millisecond) {
		require.True(b, time.Now().Before(deadline), "%d records were copied", copied)
		ends, _ := admin.ListEndOffsets(b.Context(), "bench") // the topic appears later
		copied = 0
		ends.Each(func(o kadm.ListedOffset) { copied += max(o.Offset, 0) })
		if first == 0 {
			first, began, cpuBefore = copied, time.Now(), harness.CPU(b, pids...)
		}
	}
	megabytes := float64((copied-first)*mirroredRecordBytes) / 1e6
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(megabytes/time.Since(began).Seconds(), "MB/s")
	b.ReportMetric((harness.CPU(b, pids...)-cpuBefore).Seconds()/megabytes*1000, "cpu-s/GB")
}

// BenchmarkMirror copies one topic of Apache Kafka to Tidemark. The CPU time is the time of the target and, if there is one, of
// MirrorMaker. Run it with -benchtime 1x.
func BenchmarkMirror(b *testing.B) {
	kafka := startMirrorSource(b, "1g")
	producer := mirrorClient(b, kafka, kgo.DefaultProduceTopic("bench"), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(64<<10))
	_, err := kadm.NewClient(producer).CreateTopic(b.Context(), mirroredPartitions, 1, nil, "bench")
	require.NoError(b, err)
	value := make([]byte, mirroredRecordBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for range mirroredRecords {
		producer.Produce(b.Context(), &kgo.Record{Value: value}, nil)
	}
	require.NoError(b, producer.Flush(b.Context()))

	b.Run("tidemark", func(b *testing.B) {
		target := startTidemark(b)
		create := exec.Command(binary, "mirror", "create", "bench", "--server", target.Addr(), "--from", kafka.Addr(), "--topics", "bench")
		require.NoError(b, create.Start())
		measureCopy(b, target, target.PID())
		require.NoError(b, create.Wait())
	})
	b.Run("mirrormaker2", func(b *testing.B) {
		target := startTidemark(b)
		properties := filepath.Join(b.TempDir(), "mm2.properties")
		require.NoError(b, os.WriteFile(properties, fmt.Appendf(nil, mirrorMakerProperties, kafka.Addr(), target.Addr()), 0o600))
		mm2 := startPeer(b, "MirrorMaker", "", "java", "-Xmx1g", "-cp", install.Path("mirrormaker", "*"),
			"org.apache.kafka.connect.mirror.MirrorMaker", properties, "--clusters", "target")
		measureCopy(b, target, target.PID(), mm2.PID())
	})
}

// mirrorMakerProperties give MirrorMaker large batches, as its operators do.
const mirrorMakerProperties = `clusters=source,target
source.bootstrap.servers=%s
target.bootstrap.servers=%s
source->target.enabled=true
source->target.topics=bench
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max=2
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
plugin.discovery=service_load
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
target.producer.batch.size=524288
target.producer.linger.ms=20
`
