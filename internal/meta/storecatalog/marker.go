package storecatalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	markerKey     = "catalog/marker"
	markerVersion = 1
)

// marker is the metadata's record of its catalog, stored as JSON. It is put again before every save.
type marker struct {
	Version    int    `json:"v"`
	Generation uint64 `json:"generation"`
	// RecoveredFrom is the last save of the generation before.
	RecoveredFrom position `json:"recovered_from,omitzero"`
	Store         string   `json:"store,omitempty"`

	sequence uint64
}

func markerOf(s *meta.State) (marker, error) {
	pair, ok := s.Get(markerKey)
	m := marker{Version: markerVersion, sequence: pair.Version}
	if !ok {
		return m, nil
	}
	if err := json.Unmarshal(pair.Value, &m); err != nil {
		return m, fmt.Errorf("metadata key %s: %w", markerKey, err)
	}
	if m.Version != markerVersion {
		return m, fmt.Errorf("metadata key %s has version %d, and this build reads version %d", markerKey, m.Version, markerVersion)
	}
	return m, nil
}

func (m marker) put() meta.Command {
	value, _ := json.Marshal(m) // plain data
	return meta.PutKv{Key: markerKey, Value: value}
}

// knows reports whether metadata with this marker has everything that the listed catalog has.
func (m marker) knows(l listing) bool {
	newest := l.newest()
	if len(l) > 0 && newest.Generation < m.Generation { // recovered, and not saved since
		return newest.position == m.RecoveredFrom
	}
	return newest.compare(position{m.Generation, m.sequence}) <= 0
}

// StoreOf returns the URL, without secrets, of the store in which a state was last saved; empty if it is not known.
func StoreOf(s *meta.State) string {
	m, _ := markerOf(s) // an unreadable marker names no store
	return m.Store
}

// StaleError says that metadata is older than the catalog in the object store, or that the cluster was recovered elsewhere.
// A node that used it would miss acknowledged rows and delete objects that are in use.
type StaleError struct {
	Store string // without secrets
	Saved time.Time
}

func (e *StaleError) Error() string {
	return fmt.Sprintf("the metadata is older than what the object store %s held at %s, as after a restore of etcd "+
		"or of a backup: stop all nodes, and run 'tidemark recover --execute' with this node's --store, --data-dir and --meta-url",
		e.Store, e.Saved.UTC().Format(time.RFC3339))
}

// IsStale reports whether an error is a [*StaleError].
func IsStale(err error) bool {
	_, stale := errors.AsType[*StaleError](err)
	return stale
}

// Check returns a [*StaleError] if the catalog of a cluster has changes that a state lacks. No node may be saving.
func Check(ctx context.Context, store objstore.Store, cluster string, s *meta.State) error {
	l, err := list(ctx, store, cluster)
	if err != nil {
		return err
	}
	return check(store, l, s)
}

func check(store objstore.Store, l listing, s *meta.State) error {
	m, err := markerOf(s)
	if err != nil || m.knows(l) {
		return err
	}
	return &StaleError{Store: store.String(), Saved: l.newest().info.Modified}
}
