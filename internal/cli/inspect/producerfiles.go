package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// checkProducerFiles reads the producer snapshots and transaction indexes that are not reported yet, since opening a log reads
// only those that it needs. recovered has the files as a start would leave them.
func (r *CheckResult) checkProducerFiles(stored, recovered vfs.FS, reported map[string]bool) {
	entries, err := stored.List(r.Dir)
	if err != nil {
		r.Problems = append(r.Problems, err.Error())
		return
	}
	for _, e := range entries {
		if reported[e.Name()] {
			continue
		}
		file := filepath.Join(r.Dir, e.Name())
		err := verifyProducerFile(stored, file)
		switch {
		case err == nil:
		case verifyProducerFile(recovered, file) == nil:
			r.Repairs = append(r.Repairs, fmt.Sprintf("rebuild %s: %v", file, err))
		default:
			r.Problems = append(r.Problems, err.Error())
		}
	}
}

// verifyProducerFile returns nil also for a file of another kind, and for one that is gone.
func verifyProducerFile(fsys vfs.FS, file string) (err error) {
	name := filepath.Base(file)
	base, _ := logfile.ParseOffset(name)
	switch name {
	case logfile.Name(base, logfile.SnapshotSuffix):
		_, err = kafkalog.ReadSnapshotFile(fsys, file)
	case logfile.Name(base, logfile.TxnIndexSuffix):
		_, err = kafkalog.ReadTxnIndexFile(fsys, file)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
