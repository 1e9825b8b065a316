package tableclient_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Create a table, write two rows and read them back.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx := context.Background()
	client, err := tableclient.Dial("127.0.0.1:9123")
	check(err)
	defer func() { check(client.Close()) }()

	schema := arrow.NewSchema([]arrow.Field{{Name: "km", Type: arrow.PrimitiveTypes.Float64}}, nil)
	_, err = client.CreateTable(ctx, "trips", schema, protocol.Options{})
	check(err)
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"km": 2.5}, {"km": 11}]`))
	check(err)
	writer, err := client.NewWriter(ctx, "trips", tableclient.WriterOptions{})
	check(err)
	check(errors.Join(writer.Write(rows), writer.Close())) // durable once Close returns

	reader, err := client.Read(ctx, "trips", tableclient.ReadOptions{})
	check(err)
	defer reader.Release()
	for reader.Next() {
		fmt.Println(reader.Batch().BaseOffset, reader.RecordBatch().Column(0))
	}
	check(reader.Err())
}
