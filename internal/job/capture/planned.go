package capture

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// maxPlannedBytes leaves room in an entry of the metadata log for what is saved with the planned shapes.
const maxPlannedBytes = 2 * maxSaveBytes

// plannedShapes is what the checks of a new capture have seen, by the OIDs of the tables. A shape is nil if no pattern has matched.
// The first session may read the catalog much later, and must still recognize an excluded column that was renamed or copied meanwhile.
type plannedShapes map[uint32]*shape

// add keeps only the part of a shape that [knownShapes] needs.
func (p plannedShapes) add(s *shape) {
	p[s.Source.OID] = nil
	if !s.hasMatches() {
		return
	}
	source := &pgsource.Table{Relation: s.Source.Relation}
	for _, partition := range s.Source.Partitions {
		source.Partitions = append(source.Partitions, pgsource.Partition{OID: partition.OID})
	}
	stored := maps.Clone(s.Stored)
	for _, c := range s.Source.Columns {
		if s.Matched[c.Number] == "" {
			delete(stored, c.Number)
			continue
		}
		source.Columns = append(source.Columns, pgsource.Column{Number: c.Number, Name: c.Name})
	}
	p[s.Source.OID] = &shape{Source: source, Stored: stored, Matched: s.Matched, Aliases: s.Aliases}
}

// matching returns the shapes in which patterns have matched, ordered by OID.
func (p plannedShapes) matching() (shapes []*shape) {
	for _, oid := range slices.Sorted(maps.Keys(p)) {
		if p[oid] != nil {
			shapes = append(shapes, p[oid])
		}
	}
	return shapes
}

// toSave returns nil if no pattern has matched. If the shapes are too large, it returns only the OIDs, and false.
func (p plannedShapes) toSave() (saved plannedShapes, isWhole bool) {
	if len(p.matching()) == 0 {
		return nil, true
	}
	if len(jobrecord.Encode(p)) <= maxPlannedBytes {
		return p, true
	}
	saved = plannedShapes{}
	for oid := range p {
		saved[oid] = nil
	}
	return saved, false
}
