package offline

import (
	"log/slog"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/overlay"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/vfs"
)

// scanWorkers is how many directories or logs are read at the same time.
const scanWorkers = 8

// dataDir is a data directory that a tool has locked.
type dataDir struct {
	*datadir.Dir
	problems []string           // to report
	said     logdir.Checkpoints // as the tool has read them
}

// lock locks a data directory. Without change, nothing that is done to it reaches the disk.
func lock(files vfs.FS, name string, change bool) (*dataDir, error) {
	if !change {
		files = untouched{overlay.New(files)}
	}
	d, err := datadir.Lock(datadir.Options{FS: files, Path: name, Log: slog.New(slog.DiscardHandler), Now: time.Now})
	if err != nil {
		return nil, err
	}
	return &dataDir{Dir: d}, nil
}
