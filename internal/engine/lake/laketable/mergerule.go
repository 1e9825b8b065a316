package laketable

import (
	"math"
	"time"
)

const (
	// maxMerged is the most runs that are merged at once.
	maxMerged = 100
	// maxDeadShare is the share of deleted rows at which a data file is rewritten.
	maxDeadShare = 0.3
	// purgeAfter is how long a deleted row may stay in its file, however few others are deleted.
	purgeAfter = 7 * 24 * time.Hour

	// maxMerges is how often merges may rewrite a row of a sorted table. The least size of the result grows by mergeGrowth each time.
	maxMerges   = 5
	mergeGrowth = 5
	// targetsPerRun is the size of a full sorted run in [Policy.TargetFileBytes]. A lookup opens one file of each run, but larger
	// ones would hold up rounds while they are merged, and make reads by offset dearer.
	targetsPerRun = 4
)

// mergeRule decides which files to merge. A merge of unsorted files at least triples the size of the one that a row is in, so a
// row is rewritten at most log3(target/floor) times on its way from the floor to the target.
type mergeRule struct {
	// floor is the size that a smaller file counts as, and target the size at which a merge takes no further file.
	floor, target int64
	minFiles      int
	// idle accepts two files and any growth by a tenth, for a bucket that is no longer written.
	idle bool
	// counts makes a row's nth merge wait until the result has [mergeRule.leastSize], so that the last one reaches the target.
	counts bool
	// eager accepts three runs and a doubling if the merge is counted, since each run adds about the same time to a lookup.
	eager bool
}

// mergeInput is a run or a delete file.
type mergeInput struct {
	size   int64
	merges int32
}

func dataRule(targetBytes int64) mergeRule {
	return mergeRule{floor: targetBytes / 512, target: targetBytes, minFiles: 5}
}

// sortedRule keeps runs smaller if rows expire, since each round then reads the times and offsets of the oldest run.
func sortedRule(targetBytes int64, def Definition) mergeRule {
	rule := dataRule(targetBytes)
	rule.counts = true
	rule.eager = !def.keyed() // in a primary-key table a merge also costs a new index
	if !def.Expires {
		rule.target *= targetsPerRun
	}
	return rule
}

// deletesRule goes by rows.
var deletesRule = mergeRule{floor: 4096, target: math.MaxInt64, minFiles: 3}

// leading returns how many of the first inputs to merge, or 0.
func (r mergeRule) leading(inputs []mergeInput) (count int) {
	var total, largest, exactTotal int64
	var merges int32
	for i, input := range inputs {
		if input.size >= r.target/2 || (total >= r.target && count == i) {
			break
		}
		size := max(input.size, r.floor)
		total += size
		largest = max(largest, size)
		exactTotal += input.size
		merges = max(merges, r.mergesOf(input))
		if merges > 0 && exactTotal < r.leastSize(merges+1) {
			continue
		}
		triples := i+1 >= r.minFiles && 3*largest <= total
		doubles := r.eager && i >= 2 && 2*largest <= total && exactTotal >= r.leastSize(1)
		grows := 10*largest <= 9*total
		if total >= r.target || triples || doubles || (r.idle && grows) {
			count = i + 1
		}
	}
	return count
}

// leastSize returns what the inputs of a row's nth merge must have together.
func (r mergeRule) leastSize(n int32) int64 {
	size := r.target
	for ; n < maxMerges; n++ {
		size /= mergeGrowth
	}
	return size
}

// mergesOf returns the merges that count against a run. One that deletes or compression have shrunk by half is let off some, or
// small runs would pile up.
func (r mergeRule) mergesOf(input mergeInput) int32 {
	if !r.counts {
		return 0
	}
	merges := min(input.merges, maxMerges)
	for merges > 0 && input.size < r.leastSize(merges)/2 {
		merges--
	}
	return merges
}

// mergesAfter returns the count of the run that replaces some. Merges of tiny runs are not counted: their cost is the cost of the
// requests, and rounds of a few rows would otherwise leave thousands of files.
func (r mergeRule) mergesAfter(inputs []mergeInput) (merges int32) {
	var total int64
	for _, input := range inputs {
		total += input.size
		merges = max(merges, r.mergesOf(input))
	}
	if len(inputs) > 1 && total >= r.leastSize(1) {
		merges++
	}
	return merges
}
