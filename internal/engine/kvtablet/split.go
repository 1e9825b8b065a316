package kvtablet

import "github.com/tidemark-io/tidemark/internal/format/arrow/filter"

// Split divides the rest of a scan into consecutive parts, about one for each file, which different goroutines may read. Read
// the parts instead of the scan, and close only the scan.
func (s *Scan) Split() ([]*Scan, error) {
	bounds, err := s.store.db.firstKeysOfFiles()
	if err != nil {
		return nil, err
	}
	return s.splitAt(bounds), nil
}

// splitAt returns parts of which none spans one of some ascending keys.
func (s *Scan) splitAt(bounds [][]byte) (parts []*Scan) {
	var from []byte
	for _, to := range append(bounds, nil) {
		part := *s
		part.rest = intersect(s.rest, filter.KeyRange{From: from, To: to})
		part.ranges = overlapping(s.ranges, part.rest)
		if len(part.ranges) > 0 && endsAfter(part.rest, part.rest.From) {
			parts = append(parts, &part)
		}
		from = to
	}
	return parts
}

// Done reports whether the scan has passed its last key.
func (s *Scan) Done() bool { return len(s.ranges) == 0 }
