//go:build peers

package heavy

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// Each writer sends the same appendRows again and again, so that making them is not measured.
	appendRows     = 1_000_000
	uploadInterval = time.Second
	// uploadDelay is the time after a write by which it is uploaded. The upload begins after an interval, and is spread over another.
	// It takes so little CPU that settle would not wait for it.
	uploadDelay = 2*uploadInterval + 200*time.Millisecond
)

var (
	appendCopies = flag.Int("appends.millions", 4, "the millions of rows that each writer of BenchmarkAppends sends")
	appendRounds = flag.Int("appends.rounds", 3, "the rounds of BenchmarkAppends and BenchmarkWriters")
)

// appendSystem is a program with the options of its tables.
type appendSystem struct {
	name, binary string
	options      protocol.Options
}

// appendRig has the clients with their rows, and the figures of all rounds.
type appendRig struct {
	b       *testing.B
	batches []arrow.RecordBatch
	copies  int   // of the batches that a writer sends
	rows    int64 // in all copies
	// python runs a step of bench/append.py, and returns its CPU time.
	python func(address, table, step string) time.Duration
	names  []string // of the figures, in order
	values map[figure.Key][]float64
}

func generatedBatches() (batches []arrow.RecordBatch) {
	tableStep{operation: "append", rows: appendRows}.eachBatch(func(rows arrow.RecordBatch) { batches = append(batches, rows) })
	return batches
}

func newAppendRig(b *testing.B, batches []arrow.RecordBatch, copies int) *appendRig {
	r := &appendRig{b: b, batches: batches, copies: copies, values: map[figure.Key][]float64{}}
	file, err := os.Create(filepath.Join(b.TempDir(), "rows.arrow"))
	require.NoError(b, err)
	writer, err := ipc.NewFileWriter(file, ipc.WithSchema(batches[0].Schema()))
	require.NoError(b, err)
	for _, rows := range batches {
		r.rows += rows.NumRows() * int64(copies)
		require.NoError(b, writer.Write(rows))
	}
	require.NoError(b, writer.Close())
	require.NoError(b, file.Close())

	script := exec.CommandContext(b.Context(), install.Path("venv", "bin", "python"), install.Peer("run.py"), "bench/append.py", file.Name(), strconv.Itoa(copies))
	script.Stderr = os.Stderr
	steps, err := script.StdinPipe()
	require.NoError(b, err)
	output, err := script.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, script.Start())
	b.Cleanup(func() { _ = script.Wait() }) // its context has killed it
	answers := bufio.NewReader(output)
	r.python = func(address, table, step string) (used time.Duration) {
		require.NoError(b, json.NewEncoder(steps).Encode([]string{address, table, step}))
		_, err := fmt.Fscanln(answers, &used)
		require.NoError(b, err)
		return used
	}
	return r
}

// add notes the total of a step as a figure for each row.
func (r *appendRig) add(s tableServer, what string, total float64) {
	if !slices.Contains(r.names, what) {
		r.names = append(r.names, what)
	}
	key, value := figure.Key{What: what, System: s.name}, total/float64(r.rows)
	r.values[key] = append(r.values[key], value)
	figure.Add(what, s.name, value)
}

// addStored is add for the bytes that a write has stored. Without any, the server's time would lack the upload too.
func (r *appendRig) addStored(s tableServer, what string, bytes float64) {
	require.Positive(r.b, bytes, "%s has not stored the rows yet", s.name)
	r.add(s, what, bytes)
}

// ownCPU returns the CPU time that this process takes for some work.
func (r *appendRig) ownCPU(work func()) time.Duration {
	before := harness.CPU(r.b, os.Getpid())
	work()
	return harness.CPU(r.b, os.Getpid()) - before
}

// measureAppend counts the upload too. write returns the client's CPU time.
func (r *appendRig) measureAppend(s tableServer, what string, write func() time.Duration) {
	earlier, stored, before := storeTraffic(r.b, s), uploadedBytes(r.b, s.dir), harness.CPU(r.b, s.pid)
	client := write()
	<-time.After(uploadDelay)
	r.add(s, what+": server, ns", float64(settle(r.b, s)-before))
	r.add(s, what+": client, ns", float64(client))
	traffic := storeTraffic(r.b, s)
	r.addStored(s, what+": bytes stored", uploadedBytes(r.b, s.dir)-stored)
	r.add(s, what+": bytes to the store", traffic["sent_bytes"]-earlier["sent_bytes"])
	r.add(s, what+": requests for a million", (traffic["requests"]-earlier["requests"])*1e6)
}

// uploadedBytes returns the size of a store's data objects. Its WAL is deleted only some time after the upload.
func uploadedBytes(b *testing.B, store string) (sum float64) {
	objects, err := filepath.Glob(filepath.Join(store, "*", "DEFAULT", "[0-9]*"))
	require.NoError(b, err)
	for _, object := range objects {
		if info, err := os.Stat(object); err == nil { // or compaction has deleted it
			sum += float64(info.Size())
		}
	}
	return sum
}

// writtenBytes returns how much a process has written to sockets and files.
func writtenBytes(b *testing.B, pid int) float64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	require.NoError(b, err)
	var read, written float64
	_, err = fmt.Sscanf(string(text), "rchar: %f\nwchar: %f", &read, &written)
	require.NoError(b, err)
	return written
}

func (r *appendRig) measureScan(s tableServer, what string, scan func() time.Duration) {
	written, before := writtenBytes(r.b, s.pid), harness.CPU(r.b, s.pid)
	client := scan()
	used := harness.CPU(r.b, s.pid) - before
	r.add(s, what+": server, ns", float64(used))
	r.add(s, what+": server and client, ns", float64(used+client))
	r.add(s, what+": bytes sent", writtenBytes(r.b, s.pid)-written)
}

func (r *appendRig) writeFromGo(client *tableclient.Client, table string) {
	writer, err := client.NewWriter(r.b.Context(), table, tableclient.WriterOptions{})
	require.NoError(r.b, err)
	for _, rows := range slices.Repeat(r.batches, r.copies) {
		require.NoError(r.b, writer.Write(rows))
	}
	require.NoError(r.b, writer.Close())
}

// startUploading starts a server that soon uploads what it is sent. The caller must kill it.
func startUploading(b *testing.B, system appendSystem) (*server.Server, tableServer) {
	store := b.TempDir()
	args := []string{"--store", "file://" + store, "--upload.interval", uploadInterval.String()}
	process, err := server.NewTidemark(server.TidemarkOptions{Dir: b.TempDir(), Binary: system.binary, Args: args})
	require.NoError(b, err)
	require.NoError(b, process.Start(b.Context()))
	s := driveTidemark(b, process)
	s.name, s.dir = system.name, store
	return process, s
}

func (r *appendRig) round(system appendSystem) {
	b := r.b
	process, s := startUploading(b, system)
	defer func() { require.NoError(b, process.Kill()) }()
	client, err := tableclient.Dial(process.FlightAddr())
	require.NoError(b, err)
	defer func() { _ = client.Close() }()
	for _, table := range []string{"go", "zstd", "none"} {
		_, err := client.CreateTable(b.Context(), table, eventSchema, system.options)
		require.NoError(b, err)
	}
	python := func(table, step string) func() time.Duration {
		return func() time.Duration { return r.python(process.FlightAddr(), table, step) }
	}
	var customers int64
	for _, rows := range r.batches {
		customers += sumCustomers(rows) * int64(r.copies)
	}
	scanFromGo := func(table string) func() time.Duration {
		return func() time.Duration {
			return r.ownCPU(func() { require.Equal(b, customers, s.run(tableStep{operation: "scan", table: table})) })
		}
	}

	r.measureAppend(s, "append from Go", func() time.Duration { return r.ownCPU(func() { r.writeFromGo(client, "go") }) })
	r.measureScan(s, "its scan from Go", scanFromGo("go"))
	r.measureScan(s, "its scan from pyarrow", python("go", "plain"))
	r.measureScan(s, "its scan from local Python", python("go", "local"))
	r.measureScan(s, "its scan from remote Python", python("go", "remote"))
	r.measureAppend(s, "append from pyarrow with zstd", python("zstd", "zstd"))
	r.measureAppend(s, "uncompressed append from pyarrow", python("none", "none"))
	r.measureScan(s, "the scan of that from Go", scanFromGo("none"))
}

func (r *appendRig) median(what, system string) float64 {
	values := slices.Sorted(slices.Values(r.values[figure.Key{What: what, System: system}]))
	return values[len(values)/2]
}

// BenchmarkAppends prints what a row of [BenchmarkFluss] costs to append to a log table and to scan, for each kind of client. The
// last release, this tree, and this tree with the table option byte_planes take turns. All get the clients of this tree.
// Run it on Linux with -benchtime 1x.
func BenchmarkAppends(b *testing.B) {
	release, err := driver.Env{Install: install}.Program(true)
	require.NoError(b, err)
	systems := []appendSystem{
		{name: "last release", binary: release},
		{name: "this tree", binary: binary},
		{name: "byte planes", binary: binary, options: protocol.Options{BytePlanes: true}},
	}
	r := newAppendRig(b, generatedBatches(), *appendCopies)
	for range *appendRounds {
		for _, system := range systems {
			r.round(system)
		}
	}
	fmt.Println("| for a row, median | last release | this tree | ratio | with byte planes | ratio |\n|---|---:|---:|---:|---:|---:|")
	for _, what := range r.names {
		old, plain, planes := r.median(what, systems[0].name), r.median(what, systems[1].name), r.median(what, systems[2].name)
		fmt.Printf("| %s | %.1f | %.1f | %.2f | %.1f | %.2f |\n", what, old, plain, plain/old, planes, planes/old)
	}
}
