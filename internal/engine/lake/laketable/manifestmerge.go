package laketable

import (
	"cmp"
	"slices"
)

const (
	// maxManifestEntries bounds what the removal of one file rewrites. A manifest with less than half is small.
	maxManifestEntries = 1000
	// minMergedManifests is the fewest small manifests of one kind that are merged.
	minMergedManifests = 6
	// fewEntries is the number of entries below which writing them again costs less than a manifest of their own.
	fewEntries = 32
)

// manifestsToMerge sorts small manifests by size, and returns how many of the first are to be merged. A merge at least doubles the
// manifest that an entry is in, unless that has few entries.
func manifestsToMerge(small []*manifest) (count int) {
	slices.SortStableFunc(small, func(a, b *manifest) int { return cmp.Compare(len(a.entries), len(b.entries)) })
	smaller := 0
	for i, m := range small {
		if i+1 >= minMergedManifests && len(m.entries) <= max(smaller, fewEntries-1) {
			count = i + 1
		}
		smaller += len(m.entries)
	}
	return count
}

// groupEntries returns the entries of each new manifest. Those of partitions that the commit does not change are kept apart, so that
// the next merge of a busy partition's files does not write them again.
func (c *commit) groupEntries(entries []*entry) [][]*entry {
	slices.SortFunc(entries, compareEntries) // so that a manifest spans few partitions
	isChanged := map[int64]bool{}
	for _, change := range c.changes {
		isChanged[change.Bucket.Partition] = true
	}
	var changed, others []*entry
	for _, e := range entries {
		if isChanged[e.bucket.Partition] {
			changed = append(changed, e)
		} else {
			others = append(others, e)
		}
	}
	if len(others) < fewEntries {
		return slices.Collect(slices.Chunk(entries, maxManifestEntries))
	}
	groups := slices.Collect(slices.Chunk(others, maxManifestEntries))
	return slices.AppendSeq(groups, slices.Chunk(changed, maxManifestEntries))
}
