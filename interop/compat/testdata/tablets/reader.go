package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/tidemark-io/tidemark/tablet"
)

func init() { follow = printOnRequest }

// printOnRequest prints all tablets and a zero byte for each line of its input.
func printOnRequest(ctx context.Context, location string) {
	reader := must(tablet.OpenReader(ctx, location, tablet.ReaderOptions{}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		for _, name := range reader.Names() {
			follower := must(reader.Tablet(ctx, name))
			must(follower.OffsetForTimestamp(ctx, time.UnixMilli(0))) // it polls first
			printTablet(ctx, name, follower)
		}
		fmt.Print("\x00")
	}
	check(reader.Close())
}
