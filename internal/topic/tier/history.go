package tier

import "sort"

// latestHistory returns the objects, which are sorted by base offset, without those that begin within an object of a later leader
// epoch. Such an object repeats a part of the later one, or has records that an unclean election discarded. A log that has lost its
// leader epochs with its disk cannot recognise those in any other way.
//
// No object counts as beginning before logStart, since retention may have deleted the one that replaced its first records.
func latestHistory(objects []segment, logStart int64) []segment {
	begins := func(i int) int64 { return max(objects[i].base, logStart) }
	superseded := make([]bool, len(objects))
	for _, later := range objects {
		first := sort.Search(len(objects), func(i int) bool { return begins(i) >= later.base })
		for i := first; i < len(objects) && begins(i) < later.end; i++ {
			if epoch := objects[i].epoch; epoch >= 0 && epoch < later.epoch {
				superseded[i] = true
			}
		}
	}
	kept := make([]segment, 0, len(objects))
	for i, s := range objects {
		if !superseded[i] {
			kept = append(kept, s)
		}
	}
	return kept
}
