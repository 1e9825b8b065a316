package flights

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/proc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// BenchmarkRebuild gives the flights, with an id each, twice as many buckets: by a rebuild, and by reading and writing with the Go
// client. During the rebuild a writer waits for one row at a time, and its longest wait includes the pause.
func BenchmarkRebuild(b *testing.B) {
	const flights = 336_776
	for _, kind := range []string{"log", "primary-key"} {
		for _, copies := range []int{3, 30} {
			b.Run(fmt.Sprintf("%s/%dx", kind, copies), func(b *testing.B) {
				w := newWorkspace(b, "--memory-limit", "512MiB")
				w.python("unpack")
				numbered := `(head -1 flights.csv; for i in $(seq %d); do tail -n +2 flights.csv; done) | awk '{print (NR == 1 ? "id" : NR) "," $0}' > many.csv`
				w.run(exec.Command("sh", "-c", fmt.Sprintf(numbered, copies)))
				key := map[string]string{"log": "--bucket-key=id", "primary-key": "--primary-key=id"}[kind]
				w.run(exec.Command(binary, "write", "many", "many.csv", "--create", "--null=NA", "--buckets=4", key))
				client, err := tableclient.Dial(w.FlightAddr())
				require.NoError(b, err)
				defer func() { _ = client.Close() }()

				require.NoError(b, proc.ResetPeak(w.PID()))
				began := time.Now()
				longestWait := rebuildUnderAWriter(b, client)
				b.ReportMetric(float64(copies*flights)/time.Since(began).Seconds(), "rebuild-rows/s")
				b.ReportMetric(float64(longestWait.Milliseconds()), "longest-write-ms")
				b.ReportMetric(harness.PeakMiB(b, w.PID()), "server-MiB")

				began = time.Now()
				copyWithTheClient(b, client)
				b.ReportMetric(float64(copies*flights)/time.Since(began).Seconds(), "client-rows/s")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func rebuildUnderAWriter(b *testing.B, client *tableclient.Client) (longestWait time.Duration) {
	writer, err := client.NewWriter(b.Context(), "many", tableclient.WriterOptions{})
	require.NoError(b, err)
	row := arrowtest.Rows(b, arrowtest.Schema("id int64"), "[0]")
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var writing errgroup.Group
	writing.Go(func() error {
		for ctx.Err() == nil {
			began := time.Now()
			if err := errors.Join(writer.Write(row), writer.Flush()); err != nil {
				return err
			}
			longestWait = max(longestWait, time.Since(began))
			time.Sleep(10 * time.Millisecond)
		}
		return writer.Close()
	})
	state, err := client.RebuildTable(ctx, protocol.RebuildTable{Named: protocol.Named{Name: "many"}, Reshape: protocol.Reshape{Buckets: 8}})
	require.NoError(b, err)
	state, err = client.AwaitRebuild(ctx, state, nil)
	require.NoError(b, err)
	require.Equal(b, protocol.RebuildDone, state.State, state.Reason)
	stop()
	require.NoError(b, writing.Wait())
	return longestWait
}

// copyWithTheClient makes the same change as the rebuild did, of the same table.
func copyWithTheClient(b *testing.B, client *tableclient.Client) {
	ctx := b.Context()
	rebuilt, err := client.DescribeRebuild(ctx, "many")
	require.NoError(b, err)
	table, err := client.DescribeTable(ctx, "many")
	require.NoError(b, err)
	_, err = client.CreateTable(ctx, "copy", table.Schema(), table.Options)
	require.NoError(b, err)
	reader, err := client.Read(ctx, rebuilt.OldTable, tableclient.ReadOptions{Merge: true})
	require.NoError(b, err)
	defer reader.Release()
	writer, err := client.NewWriter(ctx, "copy", tableclient.WriterOptions{Gather: true})
	require.NoError(b, err)
	for reader.Next() {
		require.NoError(b, writer.Write(reader.RecordBatch()))
	}
	require.NoError(b, errors.Join(reader.Err(), writer.Close()))
}
