package doctorcmd

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/objstore"
)

// compareClocks compares this machine's clock with the store's. A running server also compares it with the other nodes', and says
// so in its readiness report.
func (t *storeTrial) compareClocks(ctx context.Context) Finding {
	const check = "store clock"
	before := time.Now()
	stored, err := objstore.Now(ctx, t.store)
	if err != nil {
		return warn(check, "not checked: %v", err)
	}
	lead := before.Sub(stored)
	if lead > clock.Tolerance || time.Until(stored) > clock.Tolerance {
		return warn(check, "this machine's clock is %s the store's: run an NTP client on both. Meanwhile a server here removes nothing by age, "+
			"unless most nodes share its time", clock.Describe(lead))
	}
	return Okay(check, "agrees with this machine's")
}
