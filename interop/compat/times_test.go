package compat

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Each row of a table gets a time of its own.
const timedWrites = `
tidemark table create log --schema 'id int16' --buckets 1
tidemark table create keyed --schema 'id int16' --buckets 1 --primary-key id
tidemark topic create events --partitions 1
tidemark ingest create events --schema 'id int16' --buckets 1
for id in 1 2 3; do
	for table in log keyed; do echo "{\"id\": $id}" | tidemark write $table; done
	echo "{\"id\": $id}" | tidemark produce events
	await "^$id$" tidemark read events --columns id --format csv
done
printf 'id,version\n1,1\n' | tidemark write deleted --create --schema 'id int16' --buckets 1 --primary-key id \
	--version-column version --versioned-deletes --delete-retention 36500d
printf 'id,version\n1,2\n' | tidemark delete deleted --keys -
`

// The copied rows of events no longer name their records. Without the old table, only the ingestion's saved times date those.
const rebuildsInTheRelease = `
for table in log keyed deleted events; do tidemark table rebuild $table --type id=int32; done
tidemark table drop "$(tidemark table list | grep -o 'events__old_[0-9]*')"
`

const rebuildsAfterTheUpgrade = `
for table in log keyed deleted; do tidemark table rebuild $table --type id=int64; done
tidemark ingest rebuild events --type id=int64
`

func TestReleasedRowsKeepTheirTimesThroughRebuilds(t *testing.T) {
	scenario{name: "times", first: "0.7.0", variants: []variant{killed, stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", timedWrites)
			u.note("rows", timesOfRows(t, s))
			u.released.script(t, s, "", rebuildsInTheRelease)
			u.note("delete", timeOfDelete(t, s)) // a rebuild may round it up
			u.stop(s)
		})
		require.Equal(t, 9, strings.Count(u.noted("rows"), "\n"))

		current.start(t, s)
		require.Equal(t, u.noted("rows"), timesOfRows(t, s))
		require.Equal(t, u.noted("delete"), timeOfDelete(t, s))
		u.client.script(t, s, "", rebuildsAfterTheUpgrade)
		require.Equal(t, u.noted("rows"), timesOfRows(t, s))
		u.stopAndCheck(s)
	})
}

// timesOfRows returns a line for each batch, with its ids and its time.
func timesOfRows(t *testing.T, s *server.Server) string {
	var lines strings.Builder
	client := dial(t, s)
	for _, table := range []string{"log", "keyed", "events"} {
		reader, err := client.Read(deadline(t), table, tableclient.ReadOptions{Changes: table == "keyed"})
		require.NoError(t, err)
		id := reader.Schema().FieldIndices("id")[0]
		for reader.Next() {
			require.Positive(t, reader.Batch().CommitTimestamp)
			fmt.Fprintln(&lines, table, reader.RecordBatch().Column(id), reader.Batch().CommitTimestamp)
		}
		require.NoError(t, reader.Err())
		require.NoError(t, reader.Close())
	}
	return lines.String()
}

// timeOfDelete returns that of the one versioned delete. The Go client has no call for it.
func timeOfDelete(t *testing.T, s *server.Server) string {
	table, err := dial(t, s).DescribeTable(deadline(t), "deleted")
	require.NoError(t, err)
	ticket, err := json.Marshal(flightrpc.Scan{Op: flightrpc.OpScan, Bucket: table.Buckets[0].Bucket, Snapshot: true, Deleted: true})
	require.NoError(t, err)
	client, err := flight.NewClientWithMiddleware(s.FlightAddr(), nil, nil, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	stream, err := client.DoGet(deadline(t), &flight.Ticket{Ticket: ticket})
	require.NoError(t, err)
	reader, err := flight.NewRecordReader(stream)
	require.NoError(t, err)
	defer reader.Release()
	require.True(t, reader.Next(), reader.Err())
	var batch protocol.Batch
	require.NoError(t, json.Unmarshal(reader.LatestAppMetadata(), &batch))
	require.Len(t, batch.DeletedMs, 1)
	return fmt.Sprint(batch.DeletedMs[0])
}
