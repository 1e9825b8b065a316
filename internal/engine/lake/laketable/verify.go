package laketable

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
)

// verifyData reads a data file to the survey's depth, and returns what is wrong with it.
func (s *Survey) verifyData(ctx context.Context, f *dataFile) (err error) {
	defer recoverCorrupt(&err)
	scan, err := s.openAll(ctx, f)
	if err != nil {
		return err
	}
	if err := scan.file.CheckMetrics(f.entry.columns); err != nil {
		return err
	}
	for group := 0; group < scan.file.Groups() && s.depth == Contents; group++ {
		partition, err := s.verifyGroup(ctx, scan)
		if err != nil {
			return err
		}
		if !partition.equal(f.entry.partition) {
			return errors.New("its rows are of another partition than its manifest says")
		}
	}
	return nil
}

func (s *Survey) openAll(ctx context.Context, f *dataFile) (*scan, error) {
	return (&Table{storage: s.storage}).openScan(ctx, s.def, f, s.def.newest(), !s.def.keyed())
}

// verifyGroup decodes the row group at a scan's position, and returns the partition of its rows.
func (s *Survey) verifyGroup(ctx context.Context, scan *scan) (partition Partition, err error) {
	defer recoverCorrupt(&err)
	// Engines also read the columns that the scan does not: rounded copies, and in older snapshots those that were dropped.
	scanned := scan.fieldIDs()
	others := slices.DeleteFunc(scan.file.FieldIDs(), func(id int32) bool { return slices.Contains(scanned, id) })
	if err := scan.file.CheckColumns(ctx, scan.nextGroup, others); err != nil {
		return nil, err
	}
	for end := scan.position + scan.atGroup(); scan.position < end; {
		part, err := scan.next(ctx)
		if err != nil {
			return nil, err
		}
		partition, _ = leadingPartition(part.rows, s.def.declaredPartitions())
	}
	return partition, nil
}

// verifyDeletes reads a delete file to the survey's depth, and returns what is wrong with it.
func (s *Survey) verifyDeletes(ctx context.Context, e *entry) (err error) {
	defer recoverCorrupt(&err)
	file, err := lakefile.Open(ctx, s.storage.Store, s.storage.key(e.name), e.bytes)
	if err != nil {
		return err
	}
	if file.Rows() != e.rows {
		return fmt.Errorf("it has %d rows, but its manifest says %d", file.Rows(), e.rows)
	}
	for group := 0; group < file.Groups() && s.depth == Contents; group++ {
		if err := file.CheckColumns(ctx, group, []int32{pathID, positionID}); err != nil {
			return err
		}
	}
	return nil
}

// recoverCorrupt is deferred around libraries that panic on some corrupt files.
func recoverCorrupt(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("it cannot be decoded: %v", cause)
	}
}
