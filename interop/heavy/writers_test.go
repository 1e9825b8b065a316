//go:build peers

package heavy

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func flightBatches(b *testing.B) (batches []arrow.RecordBatch) {
	path := filepath.Join(b.TempDir(), "flights.arrow")
	script := []string{install.Peer("run.py"), "bench/flights_file.py", path, strconv.Itoa(logBatchRows)}
	output, err := exec.CommandContext(b.Context(), install.Path("venv", "bin", "python"), script...).CombinedOutput()
	require.NoError(b, err, "%s", output)
	content, err := os.ReadFile(path)
	require.NoError(b, err)
	file, err := ipc.NewFileReader(bytes.NewReader(content))
	require.NoError(b, err)
	for i := range file.NumRecords() {
		rows, err := file.RecordBatchAt(i)
		require.NoError(b, err)
		batches = append(batches, rows)
	}
	return batches
}

// textFile writes the rows for FlussClient.java: lines of names, of types and of values, with tabs between them.
func (r *appendRig) textFile() string {
	var text bytes.Buffer
	line := func(cell func(column int) string) {
		cells := make([]string, r.batches[0].NumCols())
		for i := range cells {
			cells[i] = cell(i)
		}
		text.WriteString(strings.Join(cells, "\t") + "\n")
	}
	line(r.batches[0].ColumnName)
	line(func(i int) string { return r.batches[0].Column(i).DataType().Name() })
	for _, rows := range r.batches {
		for row := range int(rows.NumRows()) {
			line(func(i int) string {
				if seconds, isTime := rows.Column(i).(*array.Timestamp); isTime && seconds.IsValid(row) {
					return fmt.Sprint(int64(seconds.Value(row)))
				}
				return rows.Column(i).ValueStr(row)
			})
		}
	}
	path := filepath.Join(r.b.TempDir(), "rows.tsv")
	require.NoError(r.b, os.WriteFile(path, text.Bytes(), 0o600))
	return path
}

// appendWriter is a client of a server.
type appendWriter struct {
	server tableServer
	create func(table string)
	// write returns the client's CPU time.
	write func(table string) time.Duration
	// storedBytes is the size of all that the server has stored.
	storedBytes func() float64
	// backgroundDelay is the time after a write in which the server may have background work that is paced.
	backgroundDelay time.Duration
}

func (r *appendRig) flussWriter(s tableServer) appendWriter {
	s.run(tableStep{operation: "hold", table: r.textFile()})
	return appendWriter{
		server: s,
		create: func(table string) { s.run(tableStep{operation: "prepare", table: table}) },
		write: func(table string) time.Duration {
			before := harness.CPU(r.b, s.clientPID)
			s.run(tableStep{operation: "send", table: table, rows: r.rows})
			return harness.CPU(r.b, s.clientPID) - before
		},
		storedBytes: func() float64 { return storedMiB(r.b, s.dir) * (1 << 20) },
	}
}

// tidemarkWriter takes a step of bench/append.py, or "go".
func (r *appendRig) tidemarkWriter(name, step string) appendWriter {
	process, s := startUploading(r.b, appendSystem{name: name, binary: binary})
	r.b.Cleanup(func() { require.NoError(r.b, process.Kill()) })
	client, err := tableclient.Dial(process.FlightAddr())
	require.NoError(r.b, err)
	r.b.Cleanup(func() { _ = client.Close() })
	return appendWriter{
		server: s, backgroundDelay: uploadDelay,
		create: func(table string) {
			_, err := client.CreateTable(r.b.Context(), table, r.batches[0].Schema(), protocol.Options{})
			require.NoError(r.b, err)
		},
		write: func(table string) time.Duration {
			if step == "go" {
				return r.ownCPU(func() { r.writeFromGo(client, table) })
			}
			return r.python(process.FlightAddr(), table, step)
		},
		storedBytes: func() float64 { return uploadedBytes(r.b, s.dir) },
	}
}

// measureWriter appends to a new table. The server's time includes its background work, but not that of creating the table.
func (r *appendRig) measureWriter(w appendWriter, rows, table string) {
	w.create(table)
	before := settle(r.b, w.server)
	stored := w.storedBytes()
	client := w.write(table)
	<-time.After(w.backgroundDelay)
	used := settle(r.b, w.server) - before
	r.add(w.server, rows+", server ns", float64(used))
	r.add(w.server, rows+", client ns", float64(client))
	r.addStored(w.server, rows+", bytes", w.storedBytes()-stored)
}

// BenchmarkWriters prints what an appended row costs in the server and in the client: with Fluss's Java client, and with Tidemark's Go
// client and pyarrow. The rows are those of [BenchmarkFluss] and real flights. Each client has them in memory beforehand, in the form that
// it takes. The writers take turns, after one round that warms the JVMs up. Run it on Linux with -benchtime 1x.
func BenchmarkWriters(b *testing.B) {
	fluss := startFluss(b, false)
	for _, data := range []struct {
		name    string
		batches []arrow.RecordBatch
		copies  int64
	}{{"generated", generatedBatches(), 8}, {"flights", flightBatches(b), 6}} {
		b.Run(data.name, func(b *testing.B) {
			r := newAppendRig(b, data.batches, int(max(scaled(data.copies), 1)))
			writers := []appendWriter{
				r.flussWriter(fluss), r.tidemarkWriter("Go", "go"), r.tidemarkWriter("pyarrow", "none"), r.tidemarkWriter("pyarrow with zstd", "zstd"),
			}
			for _, w := range writers {
				w.create(data.name)
				w.write(data.name)
			}
			<-time.After(uploadDelay)
			for round := range *appendRounds {
				for _, w := range writers {
					r.measureWriter(w, data.name, fmt.Sprint(data.name, round))
				}
			}
			for _, what := range r.names {
				for _, w := range writers {
					fmt.Printf("| %s | %s | %.1f |\n", what, w.server.name, r.median(what, w.server.name))
				}
			}
		})
	}
}
