package producer

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// RebuildOptions says what rebuildProducers has to know of the log.
type RebuildOptions struct {
	End      int64   // the state is wanted up to here: the log end, or where a truncation or a recovery stands
	LogStart int64   // nothing below counts
	Bases    []int64 // base offsets of the segments, rising

	NowMs        int64
	ExpirationMs int64 // producer.id.expiration.ms

	// Replay calls the state's replay for the batches of the segment with the given base, from the batch that holds or
	// follows the offset from, up to end.
	Replay func(base, from int64) error

	// NoSnapshotAtEnd leaves out the snapshot at End.
	NoSnapshotAtEnd bool

	// beforeSnapshot, if set, is called before a snapshot is written at the offset. It makes durable what lies below,
	// which the snapshot proves to be.
	beforeSnapshot func(offset int64) error
}

// Rebuild brings the state to an offset: from the newest snapshot that can be read, and from the records
// behind it. It deletes the snapshots that are damaged, or outside of (log start, end], and writes one at the end, and at
// the bases of the last two segments when it passes them. The state must not be read by others meanwhile.
//
// A log without any snapshot is replayed as a whole, also after a clean stop: a missing file is not a proof that there
// were no producers.
func Rebuild(p *State, files *SnapshotFiles, o RebuildOptions) error {
	wasEmpty := len(p.Producers) == 0 && len(p.held) == 0 && p.mapEnd >= o.End
	err := files.RemoveIf(func(offset int64) bool { return offset > o.End || offset <= o.LogStart })
	if err != nil {
		return err
	}
	if err := p.reload(files, o); err != nil {
		return err
	}
	if o.End > p.mapEnd && !wasEmpty {
		if err := p.replaySegments(files, o); err != nil {
			return err
		}
	}
	p.SetEnd(o.End)
	if o.NoSnapshotAtEnd {
		return nil
	}
	return p.take(files, o)
}

// reload makes the state one that holds for its mapEnd, at or below the end that is wanted.
func (p *State) reload(files *SnapshotFiles, o RebuildOptions) error {
	if o.End == p.mapEnd {
		newest, found := files.Newest()
		p.RaiseStart(o.LogStart, newest, found)
		return nil
	}
	p.Reset(o.LogStart)
	for {
		newest, found := files.Newest()
		if !found {
			return nil
		}
		entries, err := files.Read(newest)
		if err == nil {
			p.Load(entries, o.NowMs, o.ExpirationMs)
			p.mapEnd, p.LastSnap = newest, newest
			return nil
		}
		if errors.Is(err, fs.ErrNotExist) {
			files.Forget(newest) // somebody took it
			continue
		}
		if !logerr.Damaged(err) {
			return err
		}
		if err := files.removeDamaged(newest, err); err != nil {
			return err
		}
	}
}

// replaySegments replays the records from mapEnd on.
func (p *State) replaySegments(files *SnapshotFiles, o RebuildOptions) error {
	from := p.mapEnd
	for i, base := range o.Bases {
		if base >= o.End || i+1 < len(o.Bases) && o.Bases[i+1] <= from {
			continue
		}
		start := max(base, from, o.LogStart)
		p.mapEnd = start
		if i >= len(o.Bases)-2 {
			if err := p.take(files, o); err != nil {
				return err
			}
		}
		if err := o.Replay(base, start); err != nil {
			return err
		}
	}
	return nil
}

// take writes a snapshot of the state as it is, if there is something new since the last one.
func (p *State) take(files *SnapshotFiles, o RebuildOptions) error {
	offset, data, due := p.Capture()
	if !due {
		return nil
	}
	if o.beforeSnapshot != nil && !slices.Contains(files.All(), offset) {
		if err := o.beforeSnapshot(offset); err != nil {
			return err
		}
	}
	return files.Publish(offset, data)
}
