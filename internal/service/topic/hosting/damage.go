package hosting

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Warnings are the node's warnings for the readiness report.
func (s *Set) Warnings() []string {
	warnings := s.data.Warnings()
	if damaged := s.partitions.damaged(); len(damaged) > 0 {
		warnings = append(warnings, fmt.Sprintf("partitions are offline because their files are damaged (%d): %s; stop the server "+
			"and run 'tidemark log repair'", len(damaged), datadir.SomeOf(damaged)))
	}
	return append(warnings, s.space.warnings()...)
}

// keepsAside wraps events so that files which a log keeps aside appear in the readiness report.
func (s *Set) keepsAside(events kafkalog.Events) kafkalog.Events {
	told := events.SetAside
	events.SetAside = func(e kafkalog.SetAsideEvent) {
		file := e.File
		if errors.Is(e.Reason, logerr.ErrSegmentMissing) {
			file += " (not rebuilt: its segment is missing)"
		}
		s.data.NoteQuarantined(file)
		told(e)
	}
	toldCut := events.PartialBatch
	events.PartialBatch = func(e kafkalog.PartialBatchEvent) {
		if len(e.Kept) > 0 {
			s.data.NoteQuarantined(e.File + " (its end is cut off)")
		}
		toldCut(e)
	}
	return events
}

// DamagedError is the client's error for a partition whose files are damaged. It matches [partition.ErrStorage].
type DamagedError struct {
	Topic     string
	Partition int32
	Err       error // the full cause, which the server's log has
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("partition %d of topic %s is offline because its files are damaged: stop the server and run "+
		"'tidemark log repair'", e.Partition, e.Topic)
}

// Unwrap returns the full cause.
func (e *DamagedError) Unwrap() error { return e.Err }

// Is reports that a DamagedError matches [partition.ErrStorage].
func (e *DamagedError) Is(target error) bool { return target == partition.ErrStorage }

// isDamage reports whether an error concerns the content of files, not their opening.
func isDamage(err error) bool {
	var corrupt *kafkalog.CorruptionError
	var checksum *kafkalog.ChecksumError
	var name *kafkalog.SegmentNameError
	var version *kafkalog.UnsupportedVersionError
	return errors.As(err, &corrupt) || errors.As(err, &checksum) || errors.As(err, &name) || errors.As(err, &version)
}

// damaged names the partitions that are not served because their files are damaged, in order.
func (p *partitions) damaged() []string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	var names []string
	for _, h := range p.topics {
		for i, err := range h.errs {
			if _, ok := errors.AsType[*DamagedError](err); ok {
				names = append(names, fmt.Sprintf("%s-%d", h.name, i))
			}
		}
	}
	slices.Sort(names)
	return names
}
