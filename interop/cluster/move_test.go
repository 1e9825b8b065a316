package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestADiskClusterMovesIntoTheStoreUnderAnExactlyOnceJobAndThenLosesItsDisks(t *testing.T) {
	f := prepare(t, Options{Store: true}).startAll()
	f.moveIn(install.Python("kafka/confluent_copy.py", strings.Join(f.Addrs(), ","), "in", "out"), f.Nodes[0])
}

// moveIn moves every topic while job copies "in" to "out". The victim is killed during the move of the groups' offsets.
func (f *fixture) moveIn(job *exec.Cmd, victim *Node) {
	f.cli("", "topic", "create", "in", "out", "--partitions", "2")
	f.must(f.AwaitHealthy(f.ctx))
	f.must(f.admin.CommitAllOffsets(f.ctx, "copy", kadm.OffsetsList{{Topic: "in", LeaderEpoch: -1}, {Topic: "in", Partition: 1, LeaderEpoch: -1}}.Offsets()))
	var output strings.Builder
	job.Stderr = &output
	f.must(job.Start())
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = job.Process.Kill() })
	var ended atomic.Bool
	exit := make(chan error, 1)
	go func() {
		err := job.Wait()
		if !ended.Load() {
			f.t.Errorf("the job ended early: %v\n%s", err, &output)
			cancel()
		}
		exit <- err
	}()

	writer := f.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	reader := f.client(kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	written := [2]int{}
	// pass sends one record to each partition through the job. A record that is lost or repeated fails it.
	pass := func() {
		for p := range written {
			f.must(writer.ProduceSync(ctx, &kgo.Record{Topic: "in", Partition: int32(p), Value: fmt.Append(nil, written[p])}).FirstErr())
		}
		for missing := len(written); missing > 0; {
			fetches := reader.PollFetches(ctx)
			f.must(fetches.Err())
			for r := range fetches.RecordsAll() {
				require.Equal(f.t, fmt.Sprint(written[r.Partition]), string(r.Value))
				written[r.Partition]++
				missing--
			}
		}
	}
	pass()
	for _, topic := range []string{"out", "__transaction_state", "in", "__consumer_offsets"} {
		f.cli("", "topic", "move", topic, "--to", "object", "--detach")
		if topic == "__consumer_offsets" {
			f.must(victim.Kill())
		}
		for pass(); !strings.Contains(f.cli("", "topic", "move", topic, "--to", "object", "--detach"), "is on object storage"); {
			pass()
		}
	}

	for _, n := range f.Nodes {
		if n != victim {
			f.must(n.Kill())
		}
		f.must(os.RemoveAll(n.DataDir()))
	}
	f.must(f.Start(f.ctx, f.Nodes...))
	pass()
	ended.Store(true)
	f.must(writer.ProduceSync(ctx, &kgo.Record{Topic: "in", Value: []byte("end")}).FirstErr())
	require.NoError(f.t, <-exit, &output)
	require.Eventually(f.t, func() bool {
		offsets, err := f.admin.FetchOffsets(ctx, "copy")
		return err == nil && offsets["in"][0].At == int64(written[0]+1) && offsets["in"][1].At == int64(written[1])
	}, time.Minute, 100*time.Millisecond)
	replicas, err := filepath.Glob(filepath.Join(victim.DataDir(), "*-0"))
	f.must(err)
	require.Empty(f.t, replicas)
}
