package decode

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema/avroresolve"
	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// avroLineage is a type and what Avro's resolution pairs it with from each version to the next.
type avroLineage = lineage[*avrotype.Type]

// branchesOf takes any other type for a union of itself.
func branchesOf(t *avrotype.Type) []*avrotype.Type {
	if t.Kind == "union" {
		return t.Branches
	}
	return []*avrotype.Type{t}
}

func asUnion(t *avrotype.Type) *avrotype.Type {
	return &avrotype.Type{Kind: "union", Branches: branchesOf(t)}
}

func notNull(t *avrotype.Type) bool { return t.Kind != "null" }

// severalTypes reports whether t, which may be nil, is a union with more than one branch besides null.
func severalTypes(t *avrotype.Type) bool {
	return t != nil && t.OnlyBranch() < 0 && slices.ContainsFunc(t.Branches, notNull)
}

// branchLineage follows one branch of the own version's type.
func branchLineage(types avroLineage, branch *avrotype.Type) avroLineage {
	return follow(types, branch, func(branch *avrotype.Type, from, to int) *avrotype.Type {
		here, there := asUnion(types.versions[from]), asUnion(types.versions[to])
		if at := avroresolve.Branch(there, branch); at >= 0 {
			return there.Branches[at]
		}
		for _, other := range there.Branches {
			if at := avroresolve.Branch(here, other); at >= 0 && here.Branches[at] == branch {
				return other
			}
		}
		return nil
	})
}

// branchNames returns the names of a branch in the order that [place.names] takes.
func branchNames(unions, branches avroLineage) []string {
	var names []string
	for v, branch := range branches.versions {
		if branch == nil {
			continue
		}
		union := asUnion(unions.versions[v])
		name := union.BranchName(slices.Index(union.Branches, branch))
		names = append(names, name)
		if v == branches.self {
			names = slices.Insert(names, 0, name)
		}
	}
	return names
}

// unionStruct reports whether the values of a type go to a struct with a field for each branch.
func unionStruct(types avroLineage, at place, depth int) bool {
	switch t := types.own(); {
	case !slices.ContainsFunc(branchesOf(t), notNull):
		return false
	case depth == 0: // the fields of a record are the table's columns
		return severalTypes(t) && (at.column == nil || at.is(arrow.STRUCT))
	case at.column == nil:
		return severalTypes(t) || severalTypes(types.versions[types.latest()])
	case !at.is(arrow.STRUCT):
		return false
	}
	// The struct stands for a union unless it is one record's.
	for _, union := range types.versions {
		for i := 0; severalTypes(union) && i < len(union.Branches); i++ {
			if at.field(union.BranchName(i)).column != nil {
				return true
			}
		}
	}
	return !hasPlainVersion(types)
}

// hasPlainVersion reports whether a version has at most one type besides null.
func hasPlainVersion(types avroLineage) bool {
	return slices.ContainsFunc(types.versions, func(t *avrotype.Type) bool { return t != nil && !severalTypes(t) })
}

// mainBranch returns the position of the branch that a column takes: the one that a version without the others has, or else one of the
// column's type, or else the first. It is -1 if there is only null.
func mainBranch(types avroLineage, at place) int {
	branches := branchesOf(types.own())
	if !severalTypes(types.own()) {
		return slices.IndexFunc(branches, notNull)
	}
	for i, branch := range branches {
		for v, other := range branchLineage(types, branch).versions {
			if notNull(branch) && other != nil && !severalTypes(types.versions[v]) {
				return i
			}
		}
	}
	if i := slices.IndexFunc(branches, func(b *avrotype.Type) bool { return notNull(b) && fitsColumn(b, at) }); i >= 0 {
		return i
	}
	return slices.IndexFunc(branches, notNull)
}

func fitsColumn(t *avrotype.Type, at place) bool {
	switch t.Kind {
	case "record":
		return at.is(arrow.STRUCT)
	case "array":
		return at.is(arrow.LIST)
	case "map":
		return at.is(arrow.MAP)
	}
	_, dataType := avroScalar(t)
	return at.is(dataType.ID()) || (at.column != nil && arrow.IsInteger(dataType.ID()) && arrow.IsInteger(at.column.ID()))
}

// readAs returns the scalar type that a value is read with: that of the nearest version that suits the column, or of the latest if
// there is no column. It is the own type unless the other is encoded alike, and only adds or drops a meaning.
func readAs(types avroLineage, at place) *avrotype.Type {
	own := types.own()
	other := types.versions[types.latest()]
	if at.column != nil {
		other = nearest(types, func(t *avrotype.Type) bool { return fitsColumn(t, at) })
	}
	if other == nil {
		return own
	}
	texts := own.Kind != other.Kind && isText(own) && isText(other)
	alike := own.Kind == other.Kind || (own.Kind == "int" && other.Kind == "long")
	if texts || (alike && (own.Logical == "") != (other.Logical == "")) {
		return other
	}
	return own
}

func isText(t *avrotype.Type) bool {
	return t.Kind == "string" || (t.Kind == "bytes" && t.Logical == "")
}

// avroMember is a field of a record's struct.
type avroMember struct {
	name   string
	fields lineage[*avrotype.Field]
	types  avroLineage
	// absent says that only later versions have the field.
	absent bool
}

// membersOf returns the fields of a record, and then those of its latest version that it lacks and that have a default.
func (c *avroCompiler) membersOf(records avroLineage, at place) []avroMember {
	var members []avroMember
	var names [][]string
	add := func(member avroMember, fields lineage[*avrotype.Field]) {
		member.fields = fields
		member.types = each(fields, func(f *avrotype.Field) *avrotype.Type { return f.Type })
		members = append(members, member)
		names = append(names, candidates(fields, func(f *avrotype.Field) string { return f.Name }))
	}
	pairs := fieldPairs{records: records.versions, known: map[[2]int]map[*avrotype.Field]*avrotype.Field{}}
	own := map[string]bool{}
	for i, f := range records.own().Fields {
		own[f.Name] = true
		add(avroMember{}, follow(records, &records.own().Fields[i], pairs.find))
	}
	latest := avroLineage{versions: records.versions, self: records.latest()}
	for i := 0; latest.self != records.self && i < len(latest.own().Fields); i++ {
		f := &latest.own().Fields[i]
		fields := follow(latest, f, pairs.find)
		isAbsent := fields.versions[records.self] == nil && !own[f.Name]
		if isAbsent && f.HasDefault && (f.Default != nil || len(own) == 0) {
			add(avroMember{absent: true}, fields)
		}
	}
	for i, name := range at.names(names) {
		members[i].name = name
	}
	return slices.DeleteFunc(members, func(m avroMember) bool { return m.absent && len(own) > 0 && !c.guide.takesAbsent(at.field(m.name)) })
}

// fieldPairs pairs the fields of a record's neighbouring versions, the later as the reader of the earlier.
type fieldPairs struct {
	records []*avrotype.Type
	known   map[[2]int]map[*avrotype.Field]*avrotype.Field
}

func (p fieldPairs) find(f *avrotype.Field, from, to int) *avrotype.Field {
	key := [2]int{min(from, to), max(from, to)}
	if p.known[key] == nil {
		pairs := map[*avrotype.Field]*avrotype.Field{}
		writer, reader := p.records[key[0]], p.records[key[1]]
		for i, source := range avroresolve.Sources(reader, writer) {
			if source >= 0 {
				pairs[&reader.Fields[i]] = &writer.Fields[source]
				pairs[&writer.Fields[source]] = &reader.Fields[i]
			}
		}
		p.known[key] = pairs
	}
	return p.known[key][f]
}
