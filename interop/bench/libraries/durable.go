package main

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/tidemark-io/tidemark/tablet"
)

func init() {
	rows = append(rows,
		row{"tablet: await 100 B", loneAppends(100, 5000)},
		row{"tablet: await 64 KiB", loneAppends(64<<10, 500)},
	)
}

// loneAppends makes each append when the one before is durable. Its floor writes the value over bytes that are on the disk already, and
// syncs only the data, which is the fastest that a plain file allows.
func loneAppends(size, n int) func(dir string) (work, floor cost) {
	return func(dir string) (work, floor cost) {
		value := noise(size)
		store, t := load{schema: tablet.BytesSchema()}.open(dir)
		work = repeat(n, func() { must(t.AppendBytes(ctx, tablet.AppendOptions{}, value)) })
		check(store.Close(ctx))

		file := must(os.Create(filepath.Join(dir, "floor")))
		for range n {
			must(file.Write(value))
		}
		check(file.Sync())
		must(file.Seek(0, 0))
		floor = repeat(n, func() {
			must(file.Write(value))
			check(syscall.Fdatasync(int(file.Fd())))
		})
		check(file.Close())
		return work, floor
	}
}
