package kafkalog

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// repairTransactions rebuilds the transaction indexes of the first n segments that are missing or wrong. Call it before their other
// indexes are rebuilt, whose absence may be the only sign of a missing one.
func (ld *loader) repairTransactions(n int) error {
	var open openTxns
	followed := 0 // how many segments open has taken in
	for i, s := range ld.segments[:n] {
		suspect, damage := ld.suspectsTransactions(s)
		if damage != nil && !logerr.Damaged(damage) {
			return damage
		}
		if !suspect {
			continue
		}
		from, atSnapshot, err := ld.openTxnsNear(followed, i)
		if err != nil {
			return err
		}
		if atSnapshot != nil {
			open = atSnapshot
		}
		var aborted []AbortedTxn
		for _, before := range ld.segments[from : i+1] {
			if aborted, err = before.followTransactions(open); err != nil {
				return err
			}
		}
		followed = i + 1
		if err := ld.replaceTransactions(s, aborted, damage); err != nil {
			return err
		}
	}
	return nil
}

// suspectsTransactions reports whether the transaction index of a segment must be made from its records, and what is wrong with the
// file if that is known. A segment without aborts has no such file. So where the manifest does not list the segment, the file counts
// as missing only if another index is, which is Kafka's rule.
func (ld *loader) suspectsTransactions(s *segment) (suspect bool, damage error) {
	if err := s.txns.Verify(); err != nil {
		return true, err
	}
	if slices.Contains(ld.retiredTxns, s.base) || slices.Contains(ld.wrongTxns, s.base) {
		return true, nil
	}
	known := ld.log.synced.segments[s.base]
	isWhole := known.bytes == s.size.Load()
	most := known.aborts
	if isWhole {
		most = math.MaxInt
	}
	aborts, crc, err := s.txns.Checksum(most)
	if err != nil {
		return true, err
	}
	if aborts != known.aborts || crc != known.abortsCRC {
		return true, &CorruptionError{Path: s.txns.File.Path(), Reason: "it is not what was synced"}
	}
	exists, err := s.txns.Exists()
	return s.needsIndex && !exists && !isWhole, err
}

// openTxnsNear finds the last segment in [least, most] whose base has a snapshot, and returns it with the transactions that were
// open there. Without one it returns least, and nil unless that is the first segment.
func (ld *loader) openTxnsNear(least, most int) (int, openTxns, error) {
	for i := most; i >= least; i-- {
		base := ld.segments[i].base
		if !ld.log.snapshots.Has(base) {
			continue
		}
		entries, err := ld.log.snapshots.Read(base)
		if logerr.Damaged(err) {
			continue
		}
		open := openTxns{}
		for _, e := range entries {
			if e.TxnFirstOffset >= 0 {
				open[e.ProducerID] = e.TxnFirstOffset
			}
		}
		return i, open, err
	}
	if least == 0 {
		return 0, openTxns{}, nil
	}
	return least, nil, nil
}

// followTransactions lets open take in the segment, and returns the transactions that it aborts. Any damage is an error, since it may
// hide a marker.
func (s *segment) followTransactions(open openTxns) (aborted []AbortedTxn, err error) {
	r, err := s.reader()
	if err != nil {
		return nil, err
	}
	defer r.close()
	walk := r.walk(0)
	defer walk.close()
	var b batch.Batch
	for {
		at := walk.position
		h, found, err := walk.next()
		if err != nil {
			return nil, fmt.Errorf("rebuilding the index of aborted transactions: %w", err)
		}
		if !found {
			return aborted, nil
		}
		if b, err = r.readVerified(b, &h, at); err != nil {
			return nil, fmt.Errorf("rebuilding the index of aborted transactions: %w", err)
		}
		t, ok := asTxnBatch(b, &h)
		if !ok {
			continue
		}
		if entry, ended := open.follow(&t); ended && t.control.Type == batch.Abort {
			aborted = append(aborted, entry)
		}
	}
}

// replaceTransactions gives a segment another transaction index, durably and in one step. damage is what was wrong with the old one,
// which is then set aside; it may be nil.
func (ld *loader) replaceTransactions(s *segment, aborted []AbortedTxn, damage error) error {
	name := s.txns.File.Path()
	_, err := ld.env.fs.Stat(name)
	wasMissing := errors.Is(err, fs.ErrNotExist)
	if wasMissing && len(aborted) == 0 {
		return nil
	}
	if !wasMissing && damage != nil {
		if err := ld.env.setAside(ld.dir, logfile.Name(s.base, logfile.TxnIndexSuffix), damage); err != nil {
			return err
		}
	}
	data := make([]byte, len(aborted)*index.TxnEntrySize)
	for i, t := range aborted {
		index.PutAbortedTxn(data[i*index.TxnEntrySize:], t)
	}
	if err := s.txns.File.Close(); err != nil {
		return err
	}
	s.txns = index.OpenTxn(ld.env.files.Open(name, vfs.ReadWrite), s.base)
	if err := logfile.Replace(ld.env.fs, name, data); err != nil {
		return err
	}
	if wasMissing {
		ld.env.events.IndexRebuilt(IndexRebuiltEvent{Dir: ld.dir, Base: s.base})
	}
	return nil
}

// noteRetiredTxns reports whether the name is that of the transaction index of a segment that was retired, whose records have
// their name back after a power cut. It may also be that of an earlier segment with the same base, so it is not given back: the
// index is made from the records, and the file stays until that is done.
func (ld *loader) noteRetiredTxns(names []string, name string) bool {
	base, ok := logfile.ParseOffset(name)
	if !ok || name != logfile.Name(base, logfile.TxnIndexSuffix+logfile.DeletedSuffix) ||
		!slices.Contains(names, logfile.Name(base, logfile.LogSuffix)) || slices.Contains(names, logfile.Name(base, logfile.TxnIndexSuffix)) {
		return false
	}
	ld.retiredTxns = append(ld.retiredTxns, base)
	return true
}

// forgetRetiredTxns removes what noteRetiredTxns left, once the new ones and their names are durable.
func (ld *loader) forgetRetiredTxns() error {
	if len(ld.retiredTxns) == 0 {
		return nil
	}
	if err := ld.log.syncDir(); err != nil {
		return err
	}
	for _, base := range ld.retiredTxns {
		if err := ld.remove(logfile.Name(base, logfile.TxnIndexSuffix+logfile.DeletedSuffix)); err != nil {
			return err
		}
	}
	return nil
}
