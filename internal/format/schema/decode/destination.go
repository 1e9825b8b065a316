package decode

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// Destination is the table that records with a schema go to.
type Destination struct {
	// Columns is empty if the table does not exist yet.
	Columns []arrow.Field
	// Subject, unless it is empty, has the versions among which a field may have changed its name or type.
	Subject string
	// Coarse names the columns whose unit cannot change. Unless that is nanoseconds, their times lose the digits below a
	// microsecond, which [Run.Cut] reports.
	Coarse []string
	// HasFixedColumns leaves out a field that only later versions have, unless it is among Columns. A record without any field still
	// gets it, since a struct needs one.
	HasFixedColumns bool
	// MarksAllDefaults is for Avro without a Subject, of which any field may be new.
	MarksAllDefaults bool
}

// SetDestination makes [Decoder.Next] give each field the name and form that the table has for it under any version of the subject,
// and otherwise those of the latest version. Fields that only the latest has get their defaults. A field that some version has
// added also has its default in its metadata, as [arrowcast.DefaultOf] reads it.
func (d *Decoder) SetDestination(to Destination) {
	was := d.destination
	sameRules := to.Subject == was.Subject && to.HasFixedColumns == was.HasFixedColumns && to.MarksAllDefaults == was.MarksAllDefaults
	if sameRules && slices.Equal(to.Coarse, was.Coarse) && slices.EqualFunc(to.Columns, was.Columns, arrow.Field.Equal) {
		return
	}
	d.destination = to
	clear(d.plans)
	d.recentKey = planKey{}
}

// place is where a value goes.
type place struct {
	column arrow.DataType // nil if the table has none there
	path   string         // tells it from all others
	coarse bool
	// defaultJSON is the constant default of the table's field, or empty.
	defaultJSON string
}

func (p place) is(id arrow.Type) bool { return p.column != nil && p.column.ID() == id }

func (p place) countsNanoseconds() bool {
	column, temporal := p.column.(arrow.TemporalWithUnit)
	return temporal && column.TimeUnit() == arrow.Nanosecond
}

// field returns the place of a struct's field.
func (p place) field(name string) place {
	var f arrow.Field
	if parent, ok := p.column.(*arrow.StructType); ok {
		f, _ = parent.FieldByName(name)
	}
	const longestPath = 200 // each field below would repeat a long one
	path := p.path + "." + name
	if len(path) > longestPath {
		path = fmt.Sprintf("%x", sha256.Sum256([]byte(path)))
	}
	return place{column: f.Type, path: path, coarse: p.coarse, defaultJSON: arrowcast.DefaultOf(f).JSON}
}

// element returns the place of the elements of a list, or of the values of a map.
func (p place) element() place {
	var column arrow.DataType
	switch t := p.column.(type) {
	case *arrow.MapType:
		column = t.ItemType()
	case arrow.ListLikeType:
		column = t.Elem()
	}
	return place{column: column, path: p.path + "[]", coarse: p.coarse}
}

// names chooses the names of a struct's fields. Each has its own name first, and then those of other versions from the oldest to the
// latest. It takes the first one that the table has, or else the latest.
func (p place) names(candidates [][]string) []string {
	chosen := make([]string, len(candidates))
	taken := map[string]bool{}
	for _, names := range candidates {
		taken[names[0]] = true
	}
	for i, names := range candidates {
		chosen[i] = names[0]
		inTable := func(name string) bool { return p.field(name).column != nil }
		if inTable(names[0]) {
			continue
		}
		at := slices.IndexFunc(names, func(name string) bool { return !taken[name] && inTable(name) })
		if at < 0 {
			at = len(names) - 1
		}
		if !taken[names[at]] {
			chosen[i] = names[at]
			taken[names[at]] = true
		}
	}
	return chosen
}

// lineage is one thing, such as a type, in each version of a subject from the oldest on. It is the zero T where a version lacks it.
type lineage[T comparable] struct {
	versions []T
	self     int // the version of the record
}

func alone[T comparable](t T) lineage[T] { return lineage[T]{versions: []T{t}} }

func (l lineage[T]) own() T { return l.versions[l.self] }

// latest returns the position of the last version that has the thing.
func (l lineage[T]) latest() int {
	var none T
	last := len(l.versions) - 1
	for l.versions[last] == none {
		last--
	}
	return last
}

// follow returns the lineage of a part. find returns, for the part in one version, the same part in the next or previous one.
// A part that a version lacks is another one if it comes back later.
func follow[T, Part comparable](l lineage[T], part Part, find func(part Part, from, to int) Part) lineage[Part] {
	var noParent T
	var none Part
	parts := lineage[Part]{versions: make([]Part, len(l.versions)), self: l.self}
	parts.versions[l.self] = part
	for _, step := range []int{-1, 1} {
		for to := l.self + step; to >= 0 && to < len(l.versions) && l.versions[to] != noParent && parts.versions[to-step] != none; to += step {
			parts.versions[to] = find(parts.versions[to-step], to-step, to)
		}
	}
	return parts
}

// each applies f to the versions that have the thing.
func each[T, U comparable](l lineage[T], f func(T) U) lineage[U] {
	var none T
	mapped := lineage[U]{versions: make([]U, len(l.versions)), self: l.self}
	for i, t := range l.versions {
		if t != none {
			mapped.versions[i] = f(t)
		}
	}
	return mapped
}

// nearest returns the matching version that is closest to the own one, or the zero T.
func nearest[T comparable](l lineage[T], matches func(T) bool) T {
	var none T
	for distance := range l.versions {
		for _, v := range []int{l.self + distance, l.self - distance} {
			if v >= 0 && v < len(l.versions) && l.versions[v] != none && matches(l.versions[v]) {
				return l.versions[v]
			}
		}
	}
	return none
}

// candidates returns the names of a thing in the order that [place.names] takes.
func candidates[T comparable](l lineage[T], name func(T) string) []string {
	names := slices.DeleteFunc(each(l, name).versions, func(name string) bool { return name == "" })
	return slices.Insert(names, 0, name(l.own()))
}

// guide is what a plan is compiled with, besides its schema.
type guide struct {
	use      use
	to       Destination
	versions lineage[*schema.Schema]
	// forms has the types that places need for some value, by path.
	forms map[string]arrow.DataType
}

// use is what the rows of a plan are for.
type use uint8

const (
	forTable    use = iota // exact values; those that need it get another form
	forPrinting            // exact values in any form
	forView                // fixed columns; times are cut to microseconds, which is reported
)

// root returns the place of a whole record, or of the one column that takes a value of another type.
func (g guide) root(name string, wrapped bool) place {
	var row place
	if len(g.to.Columns) > 0 {
		row.column = arrow.StructOf(g.to.Columns...)
	}
	if wrapped {
		return g.field(row, name)
	}
	return row
}

func (g guide) field(parent place, name string) place {
	p := parent.field(name)
	if parent.path == "" {
		p.coarse = slices.Contains(g.to.Coarse, name)
	}
	return p
}

// guideFor looks up the versions of the destination's subject. A schema that is none of them counts as the oldest.
func (d *Decoder) guideFor(ctx context.Context, s *schema.Schema, u use) (guide, error) {
	g := guide{use: u, versions: alone(s)}
	if u != forTable {
		return g, nil
	}
	g.to = d.destination
	if g.to.Subject == "" {
		return g, nil
	}
	versions, err := d.schemas.source.History(ctx, g.to.Subject)
	if err != nil {
		return g, fmt.Errorf("%w: subject %q: %w", ErrRegistry, g.to.Subject, err)
	}
	versions = slices.DeleteFunc(versions, func(v *schema.Schema) bool { return v.Format != s.Format || v.Opaque() != nil })
	self := slices.IndexFunc(versions, func(v *schema.Schema) bool { return v.ID == s.ID })
	if self < 0 {
		versions = slices.Insert(versions, 0, s)
		self = 0
	}
	versions[self] = s
	g.versions = lineage[*schema.Schema]{versions: versions, self: self}
	return g, nil
}

// inexactError is for a value that its column's type cannot hold, and another type can.
type inexactError struct {
	path   string
	needs  arrow.DataType
	reason string
}

func (e *inexactError) Error() string { return e.reason }

// addExactly adds a record to a plan or, if some of its values need other types, to a variant of the plan that has those. Records
// without such values keep to the plan, so that they are stored even if the table cannot change. With an error it returns the plan.
func (d *Decoder) addExactly(base *plan, payload []byte) (*plan, int, error) {
	p := base
	for {
		used, err := p.add(payload)
		if err == nil {
			return p, used, nil
		}
		inexact, other := errors.AsType[*inexactError](err)
		if !other || p.guide.forms[inexact.path] == arrow.BinaryTypes.String {
			return base, 0, err
		}
		needs := inexact.needs
		if p.guide.forms[inexact.path] != nil { // the elements of one list need different types
			needs = arrow.BinaryTypes.String
		}
		if p, err = d.variant(base, p, inexact.path, needs); err != nil {
			return base, 0, err
		}
	}
}

// variant returns the plan that differs from another one in the type of one place.
func (d *Decoder) variant(base, from *plan, path string, needs arrow.DataType) (*plan, error) {
	key := base.key
	key.forms = fmt.Sprintf("%s%q %s;", from.key.forms, path, needs)
	if known := base.variants[key.forms]; known != nil {
		return known, nil
	}
	g := from.guide
	g.forms = map[string]arrow.DataType{}
	maps.Copy(g.forms, from.guide.forms)
	g.forms[path] = needs
	p, err := compile(key, d.side(), g)
	if err != nil {
		return nil, err
	}
	p.base = base
	if base.variants == nil || len(base.variants) >= maxVariants {
		base.variants = map[string]*plan{}
	}
	base.variants[key.forms] = p
	return p, nil
}
