package tableservice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	concurrentRepairs = 4
	maxFindings       = 100
)

// RepairTable examines a table's primary-key snapshots and its lake, and if asked to restores each from the other.
func (s *Lakes) RepairTable(ctx context.Context, body flightrpc.RepairTable) (protocol.Repair, error) {
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	t, err := s.access.table(ctx, flightrpc.ActionRepairTable, body.Name)
	if err != nil {
		return protocol.Repair{}, err
	}
	if body.Execute {
		s.access.audit(ctx, "repair table", t.Name, "")
	}
	var result protocol.Repair
	if t.Keyed() && !body.Forwarded { // first, since the lake is repaired from the current rows
		result, err = s.repairSnapshots(auth.WithoutSession(ctx), t, body)
		if body.Execute && result.SnapshotsFromLake > 0 {
			for _, views := range s.hooks.Views.All() {
				err = errors.Join(err, views.Repaired(ctx, t))
			}
		}
		if err != nil || s.lake == nil || !s.lake.Has(t) {
			return result, err
		}
	}
	forwarded := body
	forwarded.Forwarded = true
	ofLake, err := onOwner(ctx, s, flightrpc.ActionRepairTable, body.OnLake, forwarded, func(id meta.TableID) (protocol.Repair, error) {
		return s.lake.Repair(ctx, id, body)
	})
	addSnapshotRepair(&ofLake, result)
	return ofLake, err
}

func addSnapshotRepair(sum *protocol.Repair, part protocol.Repair) {
	sum.Damaged += part.Damaged
	sum.Findings = append(sum.Findings, part.Findings...)
	sum.Findings = sum.Findings[:min(len(sum.Findings), maxFindings)]
	sum.Needed = sum.Needed || part.Needed
	sum.SnapshotsFromLake += part.SnapshotsFromLake
	sum.SnapshotsFromRows += part.SnapshotsFromRows
	sum.Notes = slices.Compact(slices.Sorted(slices.Values(append(sum.Notes, part.Notes...))))
}

// repairSnapshots tries every bucket, also if one of them cannot be restored.
func (s *Lakes) repairSnapshots(ctx context.Context, t *tablecatalog.Table, body flightrpc.RepairTable) (result protocol.Repair, err error) {
	var (
		mu    sync.Mutex
		calls errgroup.Group
	)
	calls.SetLimit(concurrentRepairs)
	for partition := range t.Partitions() {
		for n := range partition.Buckets() {
			bucket := WireBucket(meta.BucketID{Table: t.ID, Partition: partition.ID, Bucket: n})
			calls.Go(func() error {
				part, err := s.repairAtLeader(ctx, flightrpc.RepairBucket{Bucket: bucket, Execute: body.Execute, Quick: body.Quick})
				if err != nil && !s.access.partitionGone(ctx, bucket, err) {
					return fmt.Errorf("%s%w", placeOf(t, bucket), err)
				}
				mu.Lock()
				defer mu.Unlock()
				addSnapshotRepair(&result, part)
				return nil
			})
		}
	}
	err = calls.Wait()
	return result, err
}

func (s *Lakes) repairAtLeader(ctx context.Context, body flightrpc.RepairBucket) (protocol.Repair, error) {
	return callLeader(ctx, s.nodes, body.Bucket, flightrpc.ActionRepairBucket, body, s.RepairBucket)
}

// RepairBucket is the part of [Lakes.RepairTable] for the snapshot of a bucket that this node leads.
func (s *Lakes) RepairBucket(ctx context.Context, body flightrpc.RepairBucket) (result protocol.Repair, err error) {
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	t, err := s.access.tableOf(ctx, flightrpc.ActionRepairBucket, body.Bucket)
	if err != nil {
		return result, err
	}
	if t == nil || !t.Keyed() {
		return result, invalid("bucket %s has no primary key", body.Bucket)
	}
	id := bucketID(body.Bucket)
	repair, err := s.tablets.RepairSnapshot(ctx, id, tablethost.RepairOptions{
		Execute: body.Execute, Quick: body.Quick,
		Lake: func(ctx context.Context) (*kvtablet.Copy, error) {
			if s.lake == nil {
				return nil, nil
			}
			return s.lake.KeyedRows(ctx, id)
		},
	})
	if err != nil || len(repair.Damage) == 0 {
		return result, s.nodes.redirect(body.Bucket, err)
	}
	result.Needed = true
	result.Damaged = len(repair.Damage)
	for _, d := range repair.Damage[:min(len(repair.Damage), maxFindings)] {
		result.Findings = append(result.Findings, fmt.Sprintf("primary-key snapshot %s: %s", d.Key, d.Problem))
	}
	if !repair.FromLake {
		result.SnapshotsFromRows = 1
		return result, nil
	}
	result.SnapshotsFromLake = 1
	if t.Options.VersionedDeletes {
		result.Notes = []string{"the lake has no versions of deleted keys, so a late row can bring back a key that was deleted before its last round"}
	}
	return result, nil
}
