package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	cleanupTimeout = 30 * time.Second
	// stopTime is how long a worker on another node gets to learn of the deletion.
	stopTime = 500 * time.Millisecond
)

// Delete removes a capture, and then what it has made in the source. The tables stay.
func (s *Service) Delete(ctx context.Context, body protocol.Named) (*protocol.DeletedCapture, error) {
	d, err := s.lifecycle.Delete(ctx, body.Name, s.remove)
	if err != nil {
		return nil, err
	}
	// Nothing remembers the slot any more, so this goes on even if the caller has left.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	err = s.cleanSource(ctx, d)
	if err == nil {
		err = s.cleanAgain(ctx, d)
	}
	if err == nil {
		return &protocol.DeletedCapture{}, nil
	}
	left := protocol.CaptureProblem{Text: fmt.Sprintf("the source may still have the slot, which keeps WAL until it is dropped: %v", err), SQL: pgsource.DropSlotSQL(d.Slot)}
	if d.OwnsPublication {
		left.SQL += " " + pgsource.DropPublicationSQL(d.Publication)
	}
	s.o.Log.Warn("a deleted capture has left its slot", "capture", d.Name, "sql", left.SQL, "error", err)
	return &protocol.DeletedCapture{Left: []protocol.CaptureProblem{left}}, nil
}

// remove deletes all keys of a capture at once, which also fences its session.
func (s *Service) remove(ctx context.Context, d *definition) error {
	view, name := s.o.Meta.View(), d.Name
	var saved progress
	version, err := jobrecord.Read(view, progressKey(name), &saved)
	if err != nil {
		return err
	}
	source, lease := saved.sourceKeys()
	keys := jobrecord.Deletes(d.key(), progressKey(name), excludedKey(name), requestsKey(name), statusKey(name), source, lease)
	keys = append(keys, jobrecord.Deletes(offsetKeys(view, name)...)...)
	return s.o.Commit(ctx, &tablecatalog.Change{Command: meta.ChangeTables{
		ExpectKeys: []meta.ExpectedKey{{Key: d.key(), Version: d.Version}, {Key: progressKey(name), Version: version}},
		Delete:     append(keys, tableKeys(view, name)...),
	}})
}

func tableKeys(view *meta.State, name string) (keys []meta.DeleteKv) {
	for key := range view.List(tablesPrefix(name)) {
		keys = append(keys, meta.DeleteKv{Key: key})
	}
	return keys
}

// cleanAgain removes what a session was just creating when the capture was deleted.
func (s *Service) cleanAgain(ctx context.Context, d *definition) error {
	select {
	case <-time.After(stopTime):
	case <-ctx.Done():
	}
	return s.cleanSource(ctx, d)
}

func (s *Service) cleanSource(ctx context.Context, d *definition) error {
	address, err := s.addressOf(d)
	if err != nil {
		return err
	}
	hosts := address.Hosts()
	isPrimary := make([]bool, len(hosts))
	err = concurrently(s.o.Log, len(hosts), func(i int) (err error) {
		isPrimary[i], err = cleanHost(ctx, hosts[i], d)
		return err
	})
	if err == nil && !slices.Contains(isPrimary, true) {
		return errors.New("its URL leads to no primary")
	}
	return err
}

func cleanHost(ctx context.Context, host pgsource.Address, d *definition) (isPrimary bool, err error) {
	conn, err := pgsource.Connect(ctx, host)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	server, err := conn.Server(ctx)
	if err != nil {
		return false, err
	}
	if err := conn.DropSlot(ctx, d.Slot); err != nil || server.IsStandby || !d.OwnsPublication {
		return !server.IsStandby, err
	}
	return true, conn.Apply(ctx, pgsource.DropPublicationSQL(d.Publication))
}
