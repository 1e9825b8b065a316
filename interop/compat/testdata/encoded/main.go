// Command encoded opens a store and its WAL store in a directory, and runs the steps that its other arguments name.
// It is compiled against both the release and the current tree.
package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/tablet"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	// A store keeps its location, and a recording is opened elsewhere.
	check(os.Chdir(os.Args[1]))
	store := must(tablet.Open(ctx, "/proc/self/cwd/store", tablet.Options{WAL: tablet.WALStore{Location: "/proc/self/cwd/wal"}}))
	open := func(name string) *tablet.Tablet {
		return must(store.Tablet(ctx, name, tablet.Config{Schema: tablet.BytesSchema()}))
	}
	source, target := open("source"), open("copy")
	steps := map[string]func(){
		"write":   func() { must(source.AppendBytes(ctx, tablet.AppendOptions{}, []byte("created"), []byte("paid"))) },
		"copy":    func() { copyBatches(ctx, source, target) },
		"print":   func() { printBatches(ctx, source, target) },
		"values":  func() { printValues(ctx, target) },
		"restore": func() { restore(ctx, open("restored")) },
		"close":   func() { check(store.Close(ctx)) },
		"exit":    func() { os.Exit(0) },
	}
	for _, name := range os.Args[2:] {
		steps[name]()
	}
}

func copyBatches(ctx context.Context, source, target *tablet.Tablet) {
	for batch, err := range source.Read(ctx, target.Offsets().LogEnd, tablet.End, tablet.ReadOptions{Encoded: true}) {
		check(err)
		must(target.AppendEncoded(ctx, &batch.Offset, batch.Encoded))
	}
}

func printBatches(ctx context.Context, tablets ...*tablet.Tablet) {
	for _, t := range tablets {
		for batch, err := range t.Read(ctx, 0, tablet.End, tablet.ReadOptions{Encoded: true}) {
			check(err)
			fmt.Println(hex.EncodeToString(batch.Encoded))
		}
	}
}

// restore appends the batches of the source that the release has printed.
func restore(ctx context.Context, t *tablet.Tablet) {
	printed := strings.Fields(string(must(os.ReadFile("batches.txt"))))
	for _, line := range printed[:len(printed)/2] {
		must(t.AppendEncoded(ctx, nil, must(hex.DecodeString(line))))
	}
	printValues(ctx, t)
}

func printValues(ctx context.Context, t *tablet.Tablet) {
	for batch, err := range t.Read(ctx, 0, tablet.End, tablet.ReadOptions{}) {
		check(err)
		fmt.Printf("%d %s\n", batch.Offset, bytes.Join(must(batch.Bytes()), []byte(" ")))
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
