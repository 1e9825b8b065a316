// The two excerpts of the README, with what they leave out.
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/tablet"
)

func main() {
	ctx, dir := context.Background(), "readme-store"
	env := kafkalog.NewEnv(kafkalog.EnvOptions{}) // shared by the logs of a process

	orders := must(kafkalog.Open(env, "orders-0", kafkalog.Options{}))
	records := batch.NewBuilder(batch.BuilderOptions{})
	records.Add(time.Now().UnixMilli(), []byte("order-1"), []byte("two chairs"))
	must(orders.Append(must(records.Build()), kafkalog.AppendOptions{}))
	fmt.Println("durable below offset", must(orders.SyncTo()))

	store := must(tablet.Open(ctx, dir, tablet.Options{})) // or "s3://bucket", with package tablet/s3
	events := must(store.Tablet(ctx, "events", tablet.Config{Schema: tablet.BytesSchema()}))
	must(events.AppendBytes(ctx, tablet.AppendOptions{}, []byte("paid"))) // durable from here on
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
