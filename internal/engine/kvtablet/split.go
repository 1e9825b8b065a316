package kvtablet

import (
	"bytes"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// Split divides the rest of a scan into consecutive parts, about one for each file, which different goroutines may read. Read
// the parts instead of the scan, and close only the scan.
func (s *Scan) Split() ([]*Scan, error) {
	bounds, err := s.store.db.firstKeysOfFiles()
	if err != nil {
		return nil, err
	}
	var parts []*Scan
	for _, ranges := range splitRanges(s.ranges, bounds) {
		part := *s
		part.ranges = ranges
		parts = append(parts, &part)
	}
	return parts, nil
}

// splitRanges groups ascending, disjoint ranges so that no group spans one of some ascending keys. No group is empty.
func splitRanges(ranges []filter.KeyRange, bounds [][]byte) (groups [][]filter.KeyRange) {
	var group []filter.KeyRange
	for _, r := range ranges {
		for len(bounds) > 0 && (r.To == nil || bytes.Compare(bounds[0], r.To) < 0) {
			if bytes.Compare(r.From, bounds[0]) < 0 {
				group = append(group, filter.KeyRange{From: r.From, To: bounds[0]})
				r.From = bounds[0]
			}
			if len(group) > 0 {
				groups = append(groups, group)
			}
			group = nil
			bounds = bounds[1:]
		}
		group = append(group, r)
	}
	if len(group) > 0 {
		groups = append(groups, group)
	}
	return groups
}

// Done reports whether the scan has passed its last key.
func (s *Scan) Done() bool { return len(s.ranges) == 0 }
