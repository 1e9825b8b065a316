package view

import (
	"fmt"
	"slices"
)

// OwnedBy implements [jobs.Owners].
func (s *Service) OwnedBy(principal string) (owned []string, err error) {
	found, err := s.definitions.viewsWith(func(d *definition) bool { return d.Creator.Stored && d.Creator.Principal == principal })
	for _, v := range found {
		owned = append(owned, fmt.Sprintf("view %q", v.name))
	}
	slices.Sort(owned)
	return slices.Compact(owned), err // a view that is being built anew has two definitions
}
