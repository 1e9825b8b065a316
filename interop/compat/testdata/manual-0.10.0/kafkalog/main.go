package main

import (
	"fmt"
	"log"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

func main() {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{}) // shared by the logs of a process
	defer env.Close()
	orders, err := kafkalog.Open(env, "data/orders-0", kafkalog.Options{Contiguous: true})
	check(err)

	builder := batch.NewBuilder(batch.BuilderOptions{Codec: batch.Zstd})
	builder.Add(time.Now().UnixMilli(), []byte("order-1"), []byte("two chairs"))
	built, err := builder.Build()
	check(err)
	appended, err := orders.Append(built, kafkalog.AppendOptions{})
	check(err)
	durable, err := orders.SyncTo()
	check(err)
	fmt.Println("offsets below", durable, "survive a power cut")

	read, err := orders.Read(appended.BaseOffset, 1<<20)
	check(err)
	records := read.Batches[0].Records(batch.Limits{})
	defer records.Close()
	for records.Next() {
		record := records.Record()
		fmt.Printf("%d: %s = %s\n", record.Offset, record.Key, record.Value)
	}
	check(records.Err())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
