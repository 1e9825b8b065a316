package rebuild

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

var errLostRows = fmt.Errorf("%w: the WAL store was lost", errRestart)

// RestartAfterLoss makes the running rebuilds begin again with an empty table. Their saved positions may be past rows that the staged
// table has lost with the WAL store. No node may be running.
func RestartAfterLoss(ctx context.Context, log *meta.Log) error {
	view := log.View()
	for table := range view.Tables() {
		r, err := loadRecord(view, table.ID)
		if isNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		if !r.isRunning() {
			continue
		}
		var s status
		version, err := jobrecord.Read(view, r.statusKey(), &s)
		if err != nil {
			return err
		}
		s.HasLostRows = true
		if _, err := jobrecord.Swap(ctx, log, r.statusKey(), version, s, errOtherOwner); err != nil {
			return err
		}
	}
	return nil
}
