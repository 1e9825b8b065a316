package stream

import "context"

// roundNow compacts everything now: stream-set rounds until nothing remains, and a major pass over every stream that the
// node leads.
func (c *compactor) roundNow(ctx context.Context) error {
	for more := true; more; {
		var err error
		if more, err = c.setRound(ctx); err != nil {
			return err
		}
	}
	for s := range c.catalog.View().Streams() {
		if err := c.streamRound(ctx, s.ID, true, true); err != nil {
			return err
		}
	}
	return nil
}

// uploadThreshold is the threshold in force (LC-8).
func (c Config) uploadThreshold() int64 {
	return c.logCache().BlockCost()
}

// uploadRecords commits records that come from a log alone: those of each stream in order. It returns when the catalog's
// view has them. The error matches [ErrFenced] or [ErrEngineFailed], or is the context's or a [*DiscontinuityError]; it
// does not fail the uploader.
func (u *uploader) uploadRecords(ctx context.Context, records []Record) error {
	j, err := u.newRecordsJob(&uploadJob{prepared: u.now, committed: u.now}, records)
	if err != nil {
		return err
	}
	return u.uploadJob(ctx, j)
}
