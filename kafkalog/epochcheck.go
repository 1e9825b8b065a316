package kafkalog

import (
	"fmt"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// epochsCheckedFile is empty, and says that the epoch file of a replica has been compared with its batches. Like [completeFromFile],
// it is named so that an earlier release removes it.
const epochsCheckedFile = "tidemark.epochs-checked" + logfile.TempSuffix

// correctEpochs moves back the start of each leader epoch that a replica of a release before 0.10.0 has recorded too late. Such a
// start hides a divergence, or makes a follower truncate committed records. It runs once, and reads a few headers for each epoch.
//
// A start moves only to a batch that carries the epoch, so never before the true one. None is raised, since compaction and the tier
// may have taken an epoch's first batches.
func (ld *loader) correctEpochs(names []string) error {
	if !ld.options.Replicated || ld.noEpochs || slices.Contains(names, epochsCheckedFile) {
		return nil
	}
	corrected, err := ld.epochsByBatches()
	if err != nil {
		return nil // readers report the damage, and the next Open tries again
	}
	if !slices.Equal(corrected, ld.epochs.entries()) {
		reason := fmt.Errorf("a leader epoch began earlier than the file says, as releases before 0.10.0 could leave it; "+
			"no record is changed, and the epochs and their first offsets are now %v", corrected)
		err := ld.env.setAside(ld.dir, logfile.EpochFileName, reason)
		if err == nil {
			err = ld.epochs.replace(corrected)
		}
		if err != nil {
			// A full disk keeps no log offline. The log uses the right epochs, and the next Open tries the file again.
			ld.epochs.list.Store(&corrected)
			return nil
		}
	}
	// Without this file the next Open only repeats the check, so it needs no sync and may fail.
	if file, err := ld.env.fs.Open(path.Join(ld.dir, epochsCheckedFile), vfs.CreateNew); err == nil {
		_ = file.Close()
	}
	return nil
}

// epochsByBatches returns the entries of the epoch file, with each epoch that the batches before an entry show to have begun.
func (ld *loader) epochsByBatches() ([]EpochEntry, error) {
	corrected := newEpochCache(ld.env.fs, ld.dir)
	from, before := max(ld.start, ld.segments[0].base), int32(-1)
	for _, e := range ld.epochs.entries() {
		for before < e.Epoch {
			h, found, err := ld.firstOfLaterEpoch(before, from, e.Start)
			if err != nil {
				return nil, err
			}
			if !found || h.LeaderEpoch > e.Epoch { // a writer went back to a lower epoch, which erases the higher ones
				break
			}
			corrected.replay(h.LeaderEpoch, max(h.BaseOffset, from))
			from, before = h.NextOffset(), h.LeaderEpoch
		}
		corrected.replay(e.Epoch, e.Start)
		from, before = max(from, e.Start), e.Epoch
	}
	return corrected.entries(), nil
}

// firstOfLaterEpoch searches the offsets [from, to) for the first batch whose leader epoch is above the given one.
func (ld *loader) firstOfLaterEpoch(epoch int32, from, to int64) (first batch.Header, found bool, _ error) {
	// The search begins at the end, where one batch usually shows that there is none.
	for probe := to - 1; from < to; probe = from + (to-from)/2 {
		h, exists, err := ld.headerFrom(probe)
		switch {
		case err != nil:
			return first, false, err
		case !exists || h.BaseOffset >= to:
			to = probe
		case h.LeaderEpoch > epoch:
			first, found = h, true
			to = min(probe, h.BaseOffset)
		default:
			from = h.NextOffset()
		}
	}
	return first, found, nil
}

// headerFrom returns the header of the batch that holds or follows an offset.
func (ld *loader) headerFrom(offset int64) (header batch.Header, found bool, err error) {
	for _, s := range ld.segments[ld.find(offset):] {
		err = s.headers(offset, func(h *batch.Header) bool {
			header, found = *h, true
			return false
		})
		if found || err != nil {
			break
		}
	}
	return header, found, err
}
