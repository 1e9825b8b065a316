package statementmodel

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

const changeColumns = "action int32, partition int64, bucket int64, position int64, " + columns

// sendComputed sends the rows that a statement changes with their positions, as db.sql of the Python package does.
func (c *client) sendComputed(s statement, stored *contents) error {
	const deletes, updates = 0, 1
	var lines string
	for _, r := range stored.rows {
		if r.owner != c.owner || !s.selects(r.row) {
			continue
		}
		action := deletes
		changed, stays := s.change(r.row)
		if stays {
			action = updates
		}
		lines += fmt.Sprintf("[%d,%d,%d,%d,%s ", action, r.partition, r.bucket, r.offset, changed.String()[1:])
	}
	type object = map[string]any
	command := flightrpc.JSON(object{
		"op": "sql_write", "command": "MERGE", "table": c.table.name, "table_id": stored.table,
		"identity": object{"partition": 1, "bucket": 2, "offset": 3},
		"actions":  []object{deletes: {"removes": true}, updates: {"removes": true, "columns": object{"id": 4, "owner": 5, "part": 6, "n": 7}}},
	})

	conn, err := grpc.NewClient(c.node.Flight, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the answer has been read
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	put, err := flight.NewClientFromConn(conn, nil).DoPut(ctx)
	if err != nil {
		return errNotSent
	}
	rows := arrowtest.Rows(c.t, arrowtest.Schema(changeColumns), lines)
	w := flight.NewRecordWriter(put, ipc.WithSchema(rows.Schema()))
	w.SetFlightDescriptor(&flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: command})
	_ = w.WriteWithAppMetadata(rows, []byte("last")) // Recv has the cause of a failure
	_ = put.CloseSend()
	_, err = put.Recv()
	return err
}
