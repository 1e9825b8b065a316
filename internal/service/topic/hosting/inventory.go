package hosting

import (
	"cmp"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/vfs"
)

// Inventory shows the logs that a [Set] has open, and their disk. It is made before the set, so that the parts which the logs call,
// such as the tier, can be made with it. It is safe for concurrent use.
type Inventory struct {
	partitions *partitions
	disk       vfs.SpaceReporter // nil if free space is unknown: nothing is reserved
	dir        string
	reserve    int64
}

// NewInventory returns an inventory without logs, for one set. reserve is [LogSettings].DiskReserve.
func NewInventory(data *datadir.Dir, reserve int64) *Inventory {
	v := &Inventory{partitions: newPartitions(), dir: data.Path}
	if disk, ok := data.FS.(vfs.SpaceReporter); ok && reserve >= 0 {
		if _, total, err := disk.Space(v.dir); err == nil {
			v.disk = disk
			v.reserve = cmp.Or(reserve, min(defaultReserve, total/reserveShare))
		}
	}
	return v
}

// All returns the logs that are open now.
func (v *Inventory) All() iter.Seq[*partition.Log] {
	return slices.Values(slices.Collect(v.partitions.all()))
}

// Leads reports whether a log is open, and this node leads its partition.
func (v *Inventory) Leads(l *partition.Log) bool {
	open, _ := v.partitions.find(l.TopicID(), l.Index())
	return open == l && !follows(l)
}

func follows(l *partition.Log) bool { return l.Replica() != nil && !l.Leads() }

// Disk returns the space of the disk, in which Free and Total are 0 if they are unknown.
func (v *Inventory) Disk() backend.DiskSpace {
	d := backend.DiskSpace{Reserve: v.reserve}
	if v.disk != nil {
		if free, total, err := v.disk.Space(v.dir); err == nil {
			d.Free, d.Total = free, total
		}
	}
	return d
}
