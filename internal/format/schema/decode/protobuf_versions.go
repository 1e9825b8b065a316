package decode

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// A message is the same in all versions by its name, and a field by its number.
type (
	messageLineage = lineage[protoreflect.MessageDescriptor]
	fieldLineage   = lineage[protoreflect.FieldDescriptor]
)

// protoMember is a field of a message's struct.
type protoMember struct {
	name   string
	fields fieldLineage
}

// membersOf returns the fields of a message, its extensions, and the fields of its latest version that it lacks and that are never null.
func (c *protoCompiler) membersOf(messages messageLineage, at place) []protoMember {
	own := messages.own()
	find := func(f protoreflect.FieldDescriptor, from, to int) protoreflect.FieldDescriptor {
		other := messages.versions[to].Fields().ByNumber(f.Number())
		if other == nil || !protomessage.SameEncoding(f, other) {
			return nil
		}
		return other
	}
	var members []protoMember
	var names [][]string
	taken := map[string]bool{}
	add := func(fields fieldLineage, name func(protoreflect.FieldDescriptor) string) {
		members = append(members, protoMember{fields: fields})
		names = append(names, candidates(fields, name))
		taken[name(fields.own())] = true
	}
	shortName := func(f protoreflect.FieldDescriptor) string { return string(f.Name()) }
	for i := range own.Fields().Len() {
		add(follow(messages, own.Fields().Get(i), find), shortName)
	}
	for _, extension := range c.extensions[own.FullName()] {
		if taken[shortName(extension)] {
			add(alone(extension), func(f protoreflect.FieldDescriptor) string { return "[" + string(f.FullName()) + "]" })
		} else {
			add(alone(extension), shortName)
		}
	}
	latest := messageLineage{versions: messages.versions, self: messages.latest()}
	for i := 0; latest.self != messages.self && i < latest.own().Fields().Len(); i++ {
		f := latest.own().Fields().Get(i)
		absent := own.Fields().ByNumber(f.Number()) == nil && !own.ExtensionRanges().Has(f.Number()) && !taken[shortName(f)]
		if absent && !f.HasPresence() {
			add(follow(latest, f, find), shortName)
		}
	}
	for i, name := range at.names(names) {
		members[i].name = name
	}
	return slices.DeleteFunc(members, func(m protoMember) bool {
		isAbsent := len(m.fields.versions) > 1 && m.fields.self != messages.self
		return isAbsent && own.Fields().Len() > 0 && !c.guide.takesAbsent(at.field(m.name))
	})
}

// extensionsOf returns the extensions that a file and its imports declare, by the message that they extend.
func extensionsOf(root protoreflect.FileDescriptor) map[protoreflect.FullName][]protoreflect.FieldDescriptor {
	type scope interface {
		Messages() protoreflect.MessageDescriptors
		Extensions() protoreflect.ExtensionDescriptors
	}
	found := map[protoreflect.FullName][]protoreflect.FieldDescriptor{}
	var search func(scope)
	search = func(s scope) {
		for i := range s.Extensions().Len() {
			extension := s.Extensions().Get(i)
			extended := extension.ContainingMessage().FullName()
			found[extended] = append(found[extended], extension)
		}
		for i := range s.Messages().Len() {
			search(s.Messages().Get(i))
		}
	}
	files := []protoreflect.FileDescriptor{root}
	for at := 0; at < len(files); at++ {
		search(files[at])
		for i := range files[at].Imports().Len() {
			if imported := files[at].Imports().Get(i).FileDescriptor; !slices.Contains(files, imported) {
				files = append(files, imported)
			}
		}
	}
	return found
}

// readsAs returns the field whose type a scalar is read with: its own, unless the column, or else the latest version, has a number for
// a bool or enum, an enum for a number, or bytes for a string or the other way round.
func readsAs(fields fieldLineage, at place) protoreflect.FieldDescriptor {
	own := fields.own()
	fits := func(f protoreflect.FieldDescriptor) bool {
		id := protoScalars[f.Kind()].dataType.ID()
		return at.is(id) || (arrow.IsInteger(id) && arrow.IsInteger(at.column.ID()))
	}
	other := fields.versions[fields.latest()]
	if at.column != nil {
		other = nearest(fields, fits)
	}
	isInteger := func(f protoreflect.FieldDescriptor) bool {
		return arrow.IsInteger(protoScalars[f.Kind()].dataType.ID())
	}
	switch {
	case other == nil || other.Kind() == own.Kind() || other.Kind() == protoreflect.BoolKind:
	case own.Kind() == protoreflect.EnumKind && other.Kind() != protoreflect.Int32Kind && other.Kind() != protoreflect.Int64Kind: // it may be negative
	case other.Kind() == protoreflect.EnumKind && own.Kind() != protoreflect.Int32Kind && own.Kind() != protoreflect.BoolKind:
	case !isInteger(own) || !isInteger(other):
		return other
	}
	return own
}

// becomesList reports whether a single value is stored as a list, because the column, or else the latest version, has one.
func becomesList(fields fieldLineage, at place) bool {
	if fields.own().IsMap() || nearest(fields, protoreflect.FieldDescriptor.IsList) == nil {
		return false
	}
	return at.is(arrow.LIST) || (at.column == nil && fields.versions[fields.latest()].IsList())
}
