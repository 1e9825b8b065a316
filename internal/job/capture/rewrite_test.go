package capture

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func following(s *shape) *table {
	return &table{tableState: &tableState{Name: "shop.orders", Origin: "public.orders", IsClaimed: true, Shape: s}}
}

// restarted returns a table as the next session loads it.
func restarted(t *testing.T, before *table) *table {
	var state tableState
	require.NoError(t, json.Unmarshal(jobrecord.Encode(before.tableState), &state))
	return &table{tableState: &state}
}

func TestANewFileIsSampledUnlessTheCatalogExplainsIt(t *testing.T) {
	for name, c := range map[string]struct {
		membership           uint32
		isPartition, viaRoot bool
		oldToast, newToast   uint32
		sampled              []uint32
	}{
		"a named table":                {membership: 1},
		"one of all tables":            {sampled: []uint32{1}},
		"with the same TOAST table":    {oldToast: 7, newToast: 7},
		"with another TOAST table":     {oldToast: 7, newToast: 8, sampled: []uint32{1}},
		"a partition of a named table": {membership: 1, isPartition: true, sampled: []uint32{2}},
		"a partition that kept TOAST":  {isPartition: true, oldToast: 7, newToast: 7},
		"the same through the root":    {isPartition: true, viaRoot: true, oldToast: 7, newToast: 7, sampled: []uint32{2}},
	} {
		with := func(file, toast uint32) *shape {
			s := orders()
			s.ViaRoot = c.viaRoot
			s.Source.Membership = c.membership
			if c.isPartition {
				s.Source.Partitions = []pgsource.Partition{{OID: 2, File: file, Toast: toast}}
			} else {
				s.Source.File = file
				s.Source.Toast = toast
			}
			return s
		}
		require.Equal(t, drift{rewritten: c.sampled}, driftBetween(with(1, c.oldToast), with(2, c.newToast)), name)
	}
}

func TestOnlyASampleWithoutAnOlderRowQueuesARepair(t *testing.T) {
	running := pass{After: []string{"7"}}
	for _, c := range []struct {
		oid    uint32
		sample pgsource.Sample
		passes []pass
	}{
		{1, pgsource.Sample{HasOlderRow: true}, []pass{running}},
		{1, pgsource.Sample{}, []pass{running, {}, {IsSweep: true}}},
		{2, pgsource.Sample{}, []pass{running, {Partition: 2}, {IsSweep: true}}},
		{2, pgsource.Sample{IsEmpty: true}, []pass{running, {IsSweep: true}}},
	} {
		table := following(orders())
		table.Repair = &repair{Kind: copying, Passes: []pass{running}}
		table.Rewrites.add(c.oid, 10)
		table.takeSample(c.oid, c.sample)
		require.Equal(t, c.passes, table.Repair.Passes)
		require.Empty(t, table.Rewrites.Pending)
	}
}

func TestALaterVacuumDoesNotHideARewriteThatWasNotSampled(t *testing.T) {
	table := following(orders())
	table.takeDrift(drift{rewritten: []uint32{2, 3}}, 10)
	table.Rewrites.IsLocked = true
	table = restarted(t, table)
	table.takeDrift(drift{rewritten: []uint32{2}, detached: []uint32{3}}, 20)
	require.Equal(t, map[uint32]pgsource.Horizon{2: 10}, table.Rewrites.Pending)
	require.Equal(t, protocol.TableRepairing, table.describe().State)
}

func TestAPartitionThatStaysEmptyIsNotSweptAgainUntilItHasHadRows(t *testing.T) {
	table := following(orders())
	for i := range 5 {
		table.takeSample(2, pgsource.Sample{IsEmpty: true})
		require.Equal(t, i < 2, table.Repair != nil, i)
		table.setRepair(nil)
	}
	table = restarted(t, table)
	table.noteRows(2)
	require.Equal(t, []pass{{IsSweep: true}}, table.Repair.Passes)

	table.setRepair(nil)
	table.takeSample(2, pgsource.Sample{IsEmpty: true})
	require.NotNil(t, table.Repair)
}
