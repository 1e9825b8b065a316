package placement

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Candidates returns the replicas that received every committed record: those in sync, and the eligible ones.
func Candidates(a meta.Assignment) []int32 { return slices.Concat(a.InSync, a.Eligible) }

// MinInSync applies a topic's min.insync.replicas, which is 0 unless it is set, to the replicas that are not being added.
func MinInSync(a meta.Assignment, setting int) int {
	return topicconfig.MinInSync(setting, len(a.Replicas)-len(a.Adding))
}

// WithInSync returns the assignment with an in-sync set that holds for the processes registered in view. If the set is
// smaller than the topic's min.insync.replicas, the candidates outside it stay eligible.
func WithInSync(view *meta.State, a meta.Assignment, inSync []int32, minInSync int) meta.Assignment {
	var eligible, suspect []int32
	if len(inSync) < MinInSync(a, minInSync) {
		eligible = without(Candidates(a), inSync...)
	}
	for _, node := range eligible {
		if slices.Contains(a.Suspect, node) {
			suspect = append(suspect, node)
		}
	}
	watermark := Watermark(a)
	a.InSync, a.Eligible, a.Suspect, a.Verified = inSync, eligible, suspect, view.Index()
	return WithWatermark(a, watermark)
}

// WithoutEligible ends the eligibility of replicas if the in-sync set is large enough without a change, as it is after
// min.insync.replicas was lowered.
func WithoutEligible(a meta.Assignment, minInSync int) (next meta.Assignment, changed bool) {
	if len(a.Eligible) == 0 || len(a.InSync) < MinInSync(a, minInSync) {
		return a, false
	}
	a.Eligible, a.Suspect = nil, without(a.Suspect, a.Eligible...)
	return a, true
}
