package kvtablet

import "context"

// cheapReplayBytes is the work of a replay that is no slower than downloading a snapshot: about 30 batches of a few rows.
const cheapReplayBytes = 64 << 10

// countAt is the number of rows at an offset of the changelog.
type countAt struct {
	Offset int64 `json:"offset"`
	Rows   int64 `json:"rows"`
}

// IsCheapToReplay reports whether the changes since the last snapshot are too few to be worth another.
func (t *Tablet) IsCheapToReplay() bool { return t.ReplayBytes() <= cheapReplayBytes }

// PrepareIdle stores what readers need while the tablet is closed: the number of rows, when they expire, and a snapshot unless the
// changes since the last one are few. A backfill of many small buckets then writes no object for each.
func (t *Tablet) PrepareIdle(ctx context.Context) error {
	scan, err := t.Scan()
	if err != nil {
		return err
	}
	rows, err := scan.Count(ctx)
	scan.Close()
	if err != nil {
		return err
	}
	if t.ReplayBytes() == 0 || !t.IsCheapToReplay() || rows == 0 { // only a snapshot shows that a partition can be removed
		return t.Snapshot(ctx)
	}
	return t.snapshots.save(ctx, func(ctx context.Context) error {
		if err := t.saveTimes(ctx); err != nil {
			return err
		}
		return t.snapshots.addLaterCount(ctx, countAt{Offset: scan.Offset, Rows: rows})
	})
}
