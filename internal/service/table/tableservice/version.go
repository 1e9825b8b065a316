package tableservice

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A table has a version only if it has at most maxVersionBuckets, whose leaders answer within versionTimeout. A small one has at
// most maxSmallBuckets.
const (
	maxVersionBuckets = 64
	maxSmallBuckets   = 16
	versionTimeout    = 500 * time.Millisecond
)

// TableVersion identifies the columns and rows that a query reads now.
type TableVersion struct {
	// Version is the same only while they are, and never returns to an earlier value. It may change although they do not.
	Version string `json:"version"`
	// At has the offsets at which a read returns those rows.
	At []protocol.BucketOffset `json:"at"`

	lastCommit uint64 // of a load
	mostRows   int64
	needsLake  bool // some rows have left the log
	// isApplying means that a read without At may still return older rows.
	isApplying bool
}

func (v *TableVersion) isSmall(maxRows int64) bool {
	return v != nil && !v.needsLake && len(v.At) <= maxSmallBuckets && v.mostRows <= maxRows
}

// versionOf returns nil unless the caller may read a table, and the state of all its buckets is known. at, if not empty, has the
// offsets at which it is read.
//
// A write, a trim or expiry moves an offset. An alteration adds a schema, and a rebuild or a new table has another id. A repair
// changes no offset, but opens the bucket in a new epoch. That of a lake does not, so a log with rows only there gets a new version
// with every change of the metadata.
func (s *Plans) versionOf(ctx context.Context, t *protocol.Table, at []protocol.BucketOffset) *TableVersion {
	if len(t.Buckets) == 0 || len(t.Buckets) > maxVersionBuckets || !s.access.May(ctx, auth.Read, t.Name) {
		return nil
	}
	stored, err := s.catalog.Table(t.Name)
	if err != nil || uint64(stored.ID) != t.ID {
		return nil
	}
	loads := s.access.loadStateOf(s.meta.View(), stored.ID)
	states, err := s.bucketStates(ctx, t)
	if err != nil { // a bucket that does not answer must fail only the reads that need it
		return nil
	}
	view := s.meta.View()
	if now, exists := view.TableByID(stored.ID); !exists || !hasAllBuckets(t, now) { // a load may have added one
		return nil
	}
	v := &TableVersion{lastCommit: loads.lastCommit}
	identity := fmt.Appendln(nil, t.ID, t.CreatedMs, len(t.Schemas), stored.Revision())
	var epochs []byte
	for i, state := range states {
		if !loads.isWhole(state.LastCommit) {
			return nil
		}
		bucket := t.Buckets[i].Bucket
		v.At = append(v.At, protocol.BucketOffset{Bucket: bucket, Offset: state.HighWatermark})
		identity = fmt.Appendln(identity, bucketID(bucket), state.LogStart, state.HighWatermark)
		epochs = fmt.Appendln(epochs, state.LeaderEpoch)
		if stored.Keyed() {
			v.mostRows += s.tablets.MostRows(bucketID(bucket), state.HighWatermark)
			v.isApplying = v.isApplying || state.Unapplied > 0
			continue
		}
		extent, err := tablethost.ExtentOf(view, bucketID(bucket))
		if err != nil {
			return nil
		}
		v.needsLake = v.needsLake || extent.NeedsLake()
		v.mostRows += state.HighWatermark - state.LogStart
	}
	if v.needsLake {
		epochs = fmt.Appendln(epochs, view.Index())
	}
	if len(at) > 0 {
		v.At = at
	}
	for _, each := range v.At {
		identity = fmt.Appendln(identity, bucketID(each.Bucket), each.Offset, each.DeletesTo)
	}
	v.Version = fmt.Sprintf("%x", sha256.Sum256(append(identity, epochs...)))
	return v
}

func hasAllBuckets(described *protocol.Table, t *meta.Table) bool {
	count := 0
	for range t.Partitions() {
		count += int(t.Buckets)
		if count > len(described.Buckets) {
			return false
		}
	}
	return true
}

func (s *Plans) bucketStates(ctx context.Context, t *protocol.Table) ([]protocol.BucketState, error) {
	states := make([]protocol.BucketState, len(t.Buckets))
	var calls errgroup.Group
	for i, placement := range t.Buckets {
		calls.Go(func() (err error) {
			states[i], err = s.buckets.BucketState(ctx, placement.Bucket)
			return err
		})
	}
	return states, calls.Wait()
}

// IsSmall reports whether the caller may read a table, and it is known to have at most so many rows. It reads none of them.
func (s *Plans) IsSmall(ctx context.Context, t *protocol.Table, maxRows int64) bool {
	if len(t.Buckets) > maxSmallBuckets {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	v := s.versionOf(ctx, t, nil)
	if v.isSmall(maxRows) {
		return true
	}
	if v == nil || len(t.Options.PrimaryKey) == 0 || t.Options.VersionedDeletes { // with those, a count may read all keys
		return false
	}
	// The bound takes each change since the last snapshot for a new row, and a busy view has many changes of few rows.
	counted, err := s.Count(ctx, t.Name, flightrpc.Selection{})
	return err == nil && counted.Rows <= maxRows
}

// fingerprint returns [FoundTables.Fingerprint].
func (s *Plans) fingerprint(found FoundTables) string {
	if len(found.Described) == 0 || len(found.Captured.OutOfStep)+len(found.Captured.Moment.Missed) > 0 {
		return ""
	}
	var parts []any
	for _, v := range found.PlainViews {
		parts = append(parts, v.Name, v.Version)
	}
	for _, t := range found.Described {
		if t.version == nil || t.version.isApplying {
			return ""
		}
		parts = append(parts, t.Name, t.version.Version, t.SQLColumns, t.ReadWarnings)
	}
	return fmt.Sprintf("%x", sha256.Sum256(flightrpc.JSON(parts)))
}

// AreUnchanged reports whether [Plans.FindTables] still gives the caller a fingerprint for some names. If so, it has authorized
// the read of their tables.
func (s *Plans) AreUnchanged(ctx context.Context, names []string, fingerprint string) bool {
	found, err := s.FindTables(warning.Ignore(ctx), FindTables{Names: names, SmallRows: 1, MaxBuckets: maxVersionBuckets, onlyCompares: true})
	if err != nil || fingerprint == "" || found.Fingerprint != fingerprint {
		return false
	}
	for _, t := range found.Described {
		if s.access.authorize(ctx, flightrpc.OpScan, t.Name) != nil { // so that an open cursor ends if the right is revoked
			return false
		}
	}
	return auth.Recheck(ctx) == nil
}
