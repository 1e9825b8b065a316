// Command streams prints the records of every stream in a directory store, appends more, and exits without closing anything.
// This copy is compiled against the releases up to 0.10.0, whose packages have other paths.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/meta/embedded"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/stream"
	"github.com/tidemark-io/tidemark/vfs"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	backend := must(embedded.Open(filepath.Join(os.Args[1], "metadata.db"), embedded.Options{ClusterID: "compat"}))
	metadata := must(meta.Open(ctx, backend, meta.Options{Node: 1, SnapshotEvery: 5}))
	member := must(meta.Join(ctx, metadata, meta.MemberOptions{Node: 1, Slots: 1}))
	check(member.RaiseLevel(ctx, meta.LevelTables))
	store := must(dir.Open(vfs.OS(), filepath.Join(os.Args[1], "bucket")))
	config := stream.DefaultConfig()
	config.WALBatchInterval = time.Millisecond
	engine := must(stream.Open(ctx, stream.Options{
		Catalog: meta.NewCatalog(metadata), Node: 1, Cluster: metadata.ClusterID(), Incarnation: member.Incarnation(),
		Slots: 1, WAL: store, Data: store, Proof: member.Proved, Leads: metadata.Leads, Config: config,
	}))
	must(engine.CreateStreams(ctx, 2))

	var streams []*stream.Stream
	for row := range metadata.View().Streams() {
		s := must(engine.OpenStream(ctx, row.ID, row.Epoch+1))
		streams = append(streams, s)
		for at := int64(0); at < s.Confirm(); {
			for _, r := range must(s.Fetch(ctx, stream.FetchRequest{Start: at, End: s.Confirm(), MaxBytes: 1 << 20})).Records {
				fmt.Printf("read %d %d %s\n", s.ID(), r.Base, r.Payload)
				at = r.End()
			}
		}
	}

	// Leave records in compacted objects, in uploaded objects and in the WAL.
	for _, step := range []func(context.Context) error{engine.Upload, engine.Upload, engine.Compact, engine.Upload, nil} {
		for _, s := range streams {
			base := s.Next()
			payload := fmt.Appendf(nil, "payload-%d-%d", s.ID(), base)
			must(s.Append(ctx, 3, payload))
			fmt.Printf("wrote %d %d %s\n", s.ID(), base, payload)
		}
		if step != nil {
			check(step(ctx))
		}
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
