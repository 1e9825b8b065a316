package view

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// A verification needs the rows that the view had read at its checkpoint, and a short retention removes some every second. So one that
// has lost rows suspends the retention of its tables, lets the view catch up, and compares again. The first try suspends nothing, so
// verifications that follow each other cannot keep rows for ever.

const (
	verifyHoldPrefix = "view-holds/"
	// A hold is a lease, so that it ends soon after its node. It is renewed for at most maxVerifyHold.
	verifyLease   = 20 * time.Second
	maxVerifyHold = 15 * time.Minute
)

func verifyHoldKey(id meta.TableID) string { return fmt.Sprint(verifyHoldPrefix, id) }

// verifyHold suspends the retention of the tables with some names.
type verifyHold struct {
	Tables  []string `json:"tables"`
	UntilMs int64    `json:"until_ms"`
}

// IsHeldForVerification reports whether retention must leave a table as it is for now.
func IsHeldForVerification(state *meta.State, id meta.TableID, now time.Time) bool {
	t, exists := state.TableByID(id)
	if !exists {
		return false
	}
	for key := range state.List(verifyHoldPrefix) {
		var hold verifyHold
		_, err := jobrecord.Read(state, key, &hold)
		if err == nil && now.UnixMilli() < hold.UntilMs && slices.Contains(hold.Tables, t.Name) {
			return true
		}
	}
	return false
}

// whileHeld calls f while the retention of a view, and of all that it reads, is suspended. Verifications of one view share the key, so
// the end of one can cost another a try.
func (v *Verifier) whileHeld(ctx context.Context, id meta.TableID, name string, f func()) error {
	tables := v.withSources(nil, name)
	renew := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
		defer cancel()
		hold := verifyHold{Tables: tables, UntilMs: v.o.Now().Add(verifyLease).UnixMilli()}
		_, err := v.o.Meta.Do(ctx, jobrecord.Put(verifyHoldKey(id), hold))
		return err
	}
	holding, stop := context.WithTimeout(ctx, maxVerifyHold)
	var renewals sync.WaitGroup
	defer func() {
		stop()
		renewals.Wait()
		_ = jobrecord.Remove(context.WithoutCancel(ctx), v.o.Meta, verifyHoldKey(id)) // otherwise the lease runs out
	}()
	if err := renew(ctx); err != nil {
		return err
	}
	renewals.Go(func() {
		for backoff.Sleep(holding, verifyLease/4) == nil {
			_ = renew(holding) // the comparison notices lost rows
		}
	})
	f()
	return nil
}

// withSources adds to some names that of a table and, if it is a view, those of all that it reads.
func (v *Verifier) withSources(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	names = append(names, name)
	if _, d, err := v.definitions.lookUp(name); err == nil {
		for _, source := range d.Planned.Sources {
			names = v.withSources(names, source)
		}
	}
	return names
}
