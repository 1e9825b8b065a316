package inspect

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/base/overlay"
	"github.com/tidemark-io/tidemark/internal/base/quarantine"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// DamagedCheckpoints is the result for checkpoint files that cannot be read. A start rebuilds damaged ones, but not those of a
// newer version.
func DamagedCheckpoints(dir string, damage error) CheckResult {
	result := NewSharedFile(dir)
	for _, err := range each(damage) {
		if _, ok := errors.AsType[*logdir.VersionError](err); ok {
			result.Problems = append(result.Problems, err.Error())
		} else {
			result.Repairs = append(result.Repairs, err.Error())
		}
	}
	return result
}

// each returns the errors that were joined, or the error itself.
func each(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return joined.Unwrap()
	}
	return []error{err}
}

// CheckLog opens the log over its files, without changing them, and checks it. Everything below proven is known to have
// been on disk.
func CheckLog(fsys vfs.FS, dir string, proven int64) CheckResult {
	result := newCheckedLog(dir)
	recovered := overlay.New(fsys)
	reported := map[string]bool{}
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: recovered, Events: kafkalog.Events{
		PartialBatch: func(e kafkalog.PartialBatchEvent) {
			text := fmt.Sprintf("cut %s from %s at position %d, the log then ends at offset %d: %v", render.Size(e.Cut), e.File, e.Position,
				e.Offset, e.Reason)
			result.loses = result.loses || len(e.Kept) > 0
			if e.LostBatches > 0 {
				text += fmt.Sprintf("; intact batches that would be cut too: %s; run 'tidemark log repair' before the server starts to keep them",
					render.Count(e.LostBatches))
			}
			result.Repairs = append(result.Repairs, text)
		},
		LogEndBehind: func(e kafkalog.LogEndBehindEvent) {
			result.Problems = append(result.Problems, fmt.Sprintf("the log ends at offset %d, but the checkpoints say that records below %d were on "+
				"disk: they are lost, and a start would reuse their offsets; 'tidemark log repair' prevents that", e.LogEnd, e.RecoveryPoint))
		},
		SetAside: func(e kafkalog.SetAsideEvent) {
			reported[filepath.Base(e.File)] = true
			switch {
			case !errors.Is(e.Reason, logerr.ErrSegmentMissing):
				result.Repairs = append(result.Repairs, fmt.Sprintf("rebuild %s: %v", e.File, e.Reason))
			case !slices.Contains(result.Problems, e.Reason.Error()): // each index of the segment gives the same reason
				result.Problems = append(result.Problems, e.Reason.Error())
			}
		},
	}})
	var lost []quarantine.Offsets
	if sets, err := quarantine.In(fsys, dir).Sets(); err == nil {
		for _, set := range sets {
			result.Kept += len(set.Files)
			for _, file := range set.Files {
				if set.By == quarantine.ByRepair && file.Offsets != nil {
					lost = append(lost, *file.Offsets)
				}
			}
		}
	}
	var damaged *logdir.FormatError
	if _, err := logdir.ReadMetadata(fsys, dir); errors.As(err, &damaged) {
		result.Repairs = append(result.Repairs, err.Error())
	}
	wrong, err := IndexMismatches(fsys, dir)
	if err != nil {
		result.Problems = append(result.Problems, err.Error())
	}
	result.Repairs = append(result.Repairs, wrong...)
	// A server takes a gap above its checkpoint for a loss. Without a checkpoint, the gap may be the work of Kafka's compaction.
	l, err := kafkalog.Open(env, dir, kafkalog.Options{RecoveryPoint: proven, Contiguous: proven > 0})
	if err == nil {
		result.Start, result.End, result.Bytes = l.LogStart(), l.LogEnd(), l.Size()
		findings, counts := l.CheckCounted()
		result.Segments, result.Batches, result.Records = counts.Segments, counts.Batches, counts.Records
		for _, f := range findings {
			result.Problems = append(result.Problems, f.String())
		}
		result.transactions(l.ActiveProducers(), lost)
		result.checkProducerFiles(fsys, recovered, reported)
		result.checkAborts(fsys, recovered, proven)
		err = l.Close()
	}
	if err = errors.Join(err, env.Close()); err != nil {
		result.Problems = append(result.Problems, err.Error())
	}
	return result
}

// transactions reports open transactions, given the offsets that repairs have removed from the log.
func (r *CheckResult) transactions(producers []kafkalog.ActiveProducer, lost []quarantine.Offsets) {
	for _, p := range producers {
		if p.TxnStartOffset < 0 {
			continue
		}
		text := fmt.Sprintf("the transaction of producer %d, epoch %d, is open from offset %d, where read_committed consumers wait",
			p.ProducerID, p.ProducerEpoch, p.TxnStartOffset)
		behind := false
		for _, o := range lost {
			behind = behind || (o.Next > o.First && o.First > p.TxnStartOffset)
		}
		if !behind {
			r.Notes = append(r.Notes, text+" until it ends")
			continue
		}
		r.Problems = append(r.Problems, fmt.Sprintf("%s forever if its end was among what a repair removed: "+
			"'tidemark log repair %s --abort %d' shows how to end it", text, cmdline.Quote(r.Dir), p.ProducerID))
	}
}
