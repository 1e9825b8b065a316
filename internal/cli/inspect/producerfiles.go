package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/overlay"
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

// checkAborts compares the stored transaction indexes with the records, if the log has aborted anything. The check of the opened log
// does not see those that the opening has rebuilt, and a start after a clean stop may not rebuild them.
func (r *CheckResult) checkAborts(stored, recovered vfs.FS, proven int64) {
	isTxnIndex := func(name string) bool { return strings.HasSuffix(name, logfile.TxnIndexSuffix) }
	entries, err := recovered.List(r.Dir)
	if err != nil || !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return isTxnIndex(e.Name()) }) {
		return // checkProducerFiles has reported a directory that cannot be listed
	}
	plan, err := kafkalog.PlanRepair(overlay.New(stored), r.Dir, kafkalog.RepairOptions{Flushed: proven})
	if err != nil {
		r.Problems = append(r.Problems, err.Error())
		return
	}
	for _, step := range plan.Steps {
		isReported := func(text string) bool { return strings.Contains(text, step.File) }
		if isTxnIndex(step.File) && !slices.ContainsFunc(slices.Concat(r.Repairs, r.Problems), isReported) {
			r.Repairs = append(r.Repairs, fmt.Sprintf("rebuild %s: %s", filepath.Join(r.Dir, step.File), step.Reason))
			r.loses = true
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
