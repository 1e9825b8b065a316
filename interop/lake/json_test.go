package lake

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/jsontest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// JSON_SEEDS sets the number of seeds.
func TestJSONOfChangingShapesIsRebuiltFromItsRowsAfterKills(t *testing.T) {
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv("JSON_SEEDS"), "1"), 10, 32)
	require.NoError(t, err)
	first := sweep.Seed(t)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { trickleJSON(t, seed) })
	}
}

func trickleJSON(t *testing.T, seed uint64) {
	const rounds = 24
	s := startTidemark(t)
	kafka, flight := "--server="+s.Addr(), "--flight="+s.FlightAddr()
	command(t, "", "topic", "create", "events", "--partitions=2", kafka)
	command(t, "", "ingest", "create", "events", "--lake", "--buckets=2", "--lake-freshness=100ms", "--log-retention=1ms", flight)
	generator, random := jsontest.NewGenerator(seed), rand.New(rand.NewPCG(seed, 1))
	var records []string
	for round := range rounds {
		if round == rounds*2/3 { // the ingestion would put text into _rest
			command(t, "", "ingest", "describe", "events", "--wait", flight)
			command(t, "", "table", "alter", "events", "--widen=n string", flight)
		}
		var values []string
		for range 1 + random.IntN(4) {
			start := len(records)
			for range 1 + random.IntN(3)/2 {
				// Every record has n, which becomes a float and then text.
				n := []string{"10", "9.5", `"x"`}[round*3/rounds]
				records = append(records, `{"n":`+n+","+generator.Record(len(records))[1:])
			}
			value := strings.Join(records[start:], ",")
			if len(records) > start+1 {
				value = "[" + value + "]"
			}
			values = append(values, value)
		}
		command(t, strings.Join(values, "\n"), "produce", "events", "--partition", strconv.Itoa(round%2), kafka)
		switch random.IntN(4) {
		case 0:
			<-time.After(time.Duration(random.IntN(300)) * time.Millisecond) // so that the kill meets any step of the work
			require.NoError(t, s.Kill())
			require.NoError(t, s.Start(t.Context()))
		case 1:
			command(t, "", "ingest", "describe", "events", "--wait", flight)
			command(t, "", "table", "sync", "events", flight)
		}
	}
	require.Regexp(t, `(?m)^errors +0$`, command(t, "", "ingest", "describe", "events", "--wait", flight))
	command(t, "", "table", "sync", "events", flight)

	for id, row := range rowsByID(t, command(t, "", "read", "events", "--format=jsonl", flight), len(records)) {
		jsontest.RequireRebuilds(t, records[id], row)
	}
	python := install.LakePython("lake/json.py", "default.events")
	python.Env = append(os.Environ(), "LAKE_CATALOG=http://"+s.HTTPAddr()+"/iceberg")
	var stderr strings.Builder
	python.Stderr = &stderr
	lines, err := python.Output()
	require.NoError(t, err, stderr.String())
	for id, row := range rowsByID(t, string(lines), len(records)) {
		jsontest.RequireRebuildsInPyIceberg(t, records[id], row)
	}
}

// rowsByID requires exactly one line for each id.
func rowsByID(t *testing.T, lines string, count int) map[int]string {
	rows := map[int]string{}
	for line := range strings.Lines(lines) {
		var row struct{ ID int }
		require.NoError(t, json.Unmarshal([]byte(line), &row))
		require.NotContains(t, rows, row.ID)
		rows[row.ID] = line
	}
	require.Len(t, rows, count)
	return rows
}
