//go:build peers

package heavy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableServer is a running server with its client.
type tableServer struct {
	name, dir string
	pid       int
	clientPID int    // of a peer
	httpAddr  string // empty for a peer
	// run returns the sum of the customers that the step has read.
	run func(tableStep) int64
}

// startFluss starts a server and a client that are killed when the benchmark ends.
func startFluss(b *testing.B, syncs bool) tableServer {
	dir, classes := b.TempDir(), b.TempDir()
	command := func(class, jar string, args ...string) []string {
		path := strings.Join([]string{classes, install.Path("fluss", jar), install.Path("fluss", "slf4j-api-1.7.36.jar")}, string(filepath.ListSeparator))
		compiled, err := exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", path, "-d", classes, install.Peer("bench/"+class+".java")).CombinedOutput()
		require.NoError(b, err, "%s", compiled)
		return append([]string{"java", "--add-opens=java.base/java.nio=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
			"-Djava.io.tmpdir=" + classes, "-cp", path, class}, args...)
	}
	addresses := make([]string, 3) // of ZooKeeper, the coordinator and the tablet server
	for i := range addresses {
		var err error
		addresses[i], err = server.FreeAddr()
		require.NoError(b, err)
	}
	serve := command("FlussServer", "fluss-server-"+flussVersion+".jar", append([]string{dir, b.TempDir()}, addresses...)...)
	serve = append(serve, strconv.FormatBool(syncs))
	pid := startPeer(b, "Fluss", "ready\n", serve...).PID()

	client := exec.CommandContext(b.Context(), "java", command("FlussClient", "fluss-client-"+flussVersion+".jar", addresses[1])[1:]...)
	client.Stderr = os.Stderr
	steps, err := client.StdinPipe()
	require.NoError(b, err)
	output, err := client.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, client.Start())
	b.Cleanup(func() { _ = client.Wait() }) // its context has killed it
	sums := bufio.NewReader(output)
	return tableServer{name: "Fluss", dir: dir, pid: pid, clientPID: client.Process.Pid, run: func(s tableStep) (sum int64) {
		_, err := fmt.Fprintln(steps, s.operation, s.table, s.first, s.rows, s.keys)
		require.NoError(b, err)
		_, err = fmt.Fscanln(sums, &sum)
		require.NoError(b, err)
		return sum
	}}
}

var eventSchema = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64},
	{Name: "at", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "customer", Type: arrow.PrimitiveTypes.Int32, Nullable: true},
	{Name: "amount", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	{Name: "page", Type: arrow.BinaryTypes.String, Nullable: true},
}, nil)

// mixBits is SplitMix64 without the sign.
func mixBits(i int64) int64 {
	x := (uint64(i) + 1) * 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return int64((x ^ x>>31) >> 1)
}

func (s tableStep) key(i int64) int64 {
	switch s.operation {
	case "append", "load":
		return i
	case "insert":
		return i * 2654435761 % s.keys // a prime, so each key comes once
	}
	return mixBits(^i) % s.keys
}

// widePage returns printable text with six random bits in each byte.
func widePage(i int64) string {
	page := make([]byte, widePageBytes)
	var bits int64
	for at := range page {
		if at%10 == 0 {
			bits = mixBits(i*widePageBytes + int64(at))
		}
		page[at] = '0' + byte(bits&63)
		bits >>= 6
	}
	return string(page)
}

// eachBatch builds the rows of a step, the same as bench/FlussClient.java does.
func (s tableStep) eachBatch(use func(arrow.RecordBatch)) {
	size := int64(keyedBatchRows)
	if s.operation == "append" {
		size = logBatchRows
	} else if s.table == wideTable {
		size = wideBatchRows
	}
	pages := make([]string, 1000)
	for i := range pages {
		pages[i] = "/products/item-" + strconv.Itoa(i)
	}
	rows := array.NewRecordBuilder(memory.DefaultAllocator, eventSchema)
	for first, end := s.first, s.first+s.rows; first < end; first += size {
		rows.Reserve(int(size))
		for i := first; i < min(first+size, end); i++ {
			r := mixBits(i)
			rows.Field(0).(*array.Int64Builder).Append(s.key(i))
			rows.Field(1).(*array.Int64Builder).Append(1_700_000_000_000 + i)
			rows.Field(2).(*array.Int32Builder).Append(int32(r % 100_000))
			rows.Field(3).(*array.Float64Builder).Append(float64(r>>20%100_000) / 100)
			page := pages[r>>40%1000]
			if s.table == wideTable {
				page = widePage(i)
			}
			rows.Field(4).(*array.StringBuilder).Append(page)
		}
		use(rows.NewRecordBatch())
	}
}

func sumCustomers(rows arrow.RecordBatch) (sum int64) {
	for _, customer := range rows.Column(2).(*array.Int32).Values() {
		sum += int64(customer)
	}
	return sum
}

// driveTidemark runs steps with the Go client in its default settings.
func driveTidemark(b *testing.B, s *server.Server) tableServer {
	client, err := tableclient.Dial(s.FlightAddr())
	require.NoError(b, err)
	b.Cleanup(func() { _ = client.Close() })
	return tableServer{name: "Tidemark", dir: s.DataDir(), pid: s.PID(), httpAddr: s.HTTPAddr(), run: func(step tableStep) (sum int64) {
		switch step.operation {
		case "create":
			var options protocol.Options
			if step.keys > 0 {
				options.PrimaryKey = []string{"id"}
			}
			_, err := client.CreateTable(b.Context(), step.table, eventSchema, options)
			require.NoError(b, err)
		case "scan":
			reader, err := client.Read(b.Context(), step.table, tableclient.ReadOptions{})
			require.NoError(b, err)
			for reader.Next() {
				sum += sumCustomers(reader.RecordBatch())
			}
			require.NoError(b, errors.Join(reader.Err(), reader.Close()))
		case "lookup":
			keySchema := arrow.NewSchema(eventSchema.Fields()[:1], nil)
			step.eachBatch(func(rows arrow.RecordBatch) {
				found, err := client.Lookup(b.Context(), step.table, array.NewRecordBatch(keySchema, rows.Columns()[:1], rows.NumRows()))
				require.NoError(b, err)
				require.Equal(b, rows.NumRows(), found.NumRows())
				sum += sumCustomers(found)
			})
		default:
			writer, err := client.NewWriter(b.Context(), step.table, tableclient.WriterOptions{})
			require.NoError(b, err)
			step.eachBatch(func(rows arrow.RecordBatch) { require.NoError(b, writer.Write(rows)) })
			require.NoError(b, writer.Close())
		}
		return sum
	}}
}

// drivePlainFlight appends as any Flight client does: uncompressed, to the table's path.
func drivePlainFlight(b *testing.B, s *server.Server) tableServer {
	client, err := flight.NewClientWithMiddleware(s.FlightAddr(), nil, nil, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(b, err)
	b.Cleanup(func() { _ = client.Close() })
	own := driveTidemark(b, s)
	return tableServer{name: "Tidemark, plain DoPut", dir: own.dir, pid: own.pid, httpAddr: own.httpAddr, run: func(step tableStep) int64 {
		if step.operation != "append" {
			return own.run(step)
		}
		stream, err := client.DoPut(b.Context())
		require.NoError(b, err)
		ended := make(chan error, 1)
		go func() {
			var err error
			for err == nil {
				_, err = stream.Recv()
			}
			ended <- err
		}()
		writer := flight.NewRecordWriter(stream, ipc.WithSchema(eventSchema))
		writer.SetFlightDescriptor(&flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{step.table}})
		step.eachBatch(func(rows arrow.RecordBatch) { require.NoError(b, writer.Write(rows)) })
		require.NoError(b, errors.Join(writer.Close(), stream.CloseSend()))
		require.ErrorIs(b, <-ended, io.EOF)
		return 0
	}}
}
