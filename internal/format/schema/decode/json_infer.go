package decode

import (
	"context"
	"errors"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// surveyRecords is how many records decide the type of a new key.
const surveyRecords = 1000

// survey collects the values that a plan's columns do not take.
type survey struct {
	misfits  map[*jsonNode]*arrowtext.Profile
	newKeys  map[*jsonNode][]string
	profiles map[surveyKey]*arrowtext.Profile
	free     int // how many more fields there may be
}

type surveyKey struct {
	parent *jsonNode
	name   string
}

// grow returns the type that a plan needs for records[0], which has failed with cause, and whether it differs from the present one.
func (d *Decoder) grow(ctx context.Context, p *plan, records []Record, cause error) (arrow.Field, bool) {
	s := survey{free: maxFields - countFields(p.root.field.Type)}
	if newKey := errors.Is(cause, errNewKey); (newKey && s.free <= 0) || (!newKey && p.schema == nil) {
		return p.root.field, false
	}
	// The other records are looked at only if this one can be helped, or a stream of bad ones would take quadratic time.
	if grown := d.survey(ctx, s, p, records[:1]); arrow.TypeEqual(grown.Type, p.root.field.Type) {
		return grown, false
	}
	grown := d.survey(ctx, s, p, records[:min(len(records), surveyRecords)])
	return grown, !arrow.TypeEqual(grown.Type, p.root.field.Type)
}

func (d *Decoder) survey(ctx context.Context, s survey, p *plan, records []Record) arrow.Field {
	s.misfits, s.newKeys, s.profiles = map[*jsonNode]*arrowtext.Profile{}, map[*jsonNode][]string{}, map[surveyKey]*arrowtext.Profile{}
	for _, r := range records {
		if r.Data == nil {
			continue
		}
		located, payload, err := d.locate(ctx, r, false)
		if errors.Is(err, ErrRegistry) {
			break
		}
		if located != p {
			continue
		}
		if v, err := parseJSON(payload); err == nil {
			s.observe(p.json, v)
		}
	}
	return s.field(p.json)
}

func (s *survey) observe(n *jsonNode, v arrowtext.Value) {
	switch {
	case isEmpty(v), n.kind == jsonString, n.kind == jsonText:
	case n.kind == jsonStruct && v.IsObject():
		for key, member := range v.Members {
			if at, known := n.index[key]; known {
				s.observe(n.children[at], member)
			} else if !isEmpty(member) {
				s.observeNewKey(surveyKey{n, key}, member)
			}
		}
	case n.kind == jsonMap && v.IsObject(), n.kind == jsonList && v.Kind == arrowtext.JSON && v.Text[0] == '[':
		for _, element := range v.Members {
			s.observe(n.children[len(n.children)-1], element)
		}
	case n.kind == jsonUnknown, n.declared && n.kind == jsonTimestamp && !n.takes(v):
		if s.misfits[n] == nil {
			s.misfits[n] = &arrowtext.Profile{Exact: true}
		}
		s.misfits[n].Add(v, 0)
	}
}

func (n *jsonNode) takes(v arrowtext.Value) bool {
	_, _, err := n.parse(nil, v)
	return err == nil
}

func (s *survey) observeNewKey(key surveyKey, v arrowtext.Value) {
	if s.profiles[key] == nil {
		if len(s.profiles) >= s.free {
			return
		}
		key.name = strings.Clone(key.name)
		s.profiles[key] = &arrowtext.Profile{Exact: true}
		s.newKeys[key.parent] = append(s.newKeys[key.parent], key.name)
	}
	s.profiles[key].Add(v, 0)
}

// field returns the field of a node with what was observed.
func (s *survey) field(n *jsonNode) arrow.Field {
	f := n.column.field
	if profile := s.misfits[n]; profile != nil {
		if n.kind == jsonUnknown {
			f.Type = s.inferred(profile)
		} else if wider := profile.Wider(f.Type, true); wider.ID() == arrow.TIMESTAMP { // a JSON Schema does not say how fine a time is
			f.Type = wider
		}
		return f
	}
	if len(n.children) == 0 && n.kind != jsonStruct {
		return f
	}
	var children []arrow.Field
	for _, child := range n.children {
		children = append(children, s.field(child))
	}
	for _, key := range s.newKeys[n] {
		if t := s.inferred(s.profiles[surveyKey{n, key}]); t.ID() != arrow.NULL {
			children = append(children, nullable(key, t, arrow.Metadata{}))
		}
	}
	f.Type = arrowcast.WithChildren(f.Type, children)
	return f
}

// inferred returns the type for a profile's values, or null if there may be no more fields.
func (s *survey) inferred(p *arrowtext.Profile) arrow.DataType {
	t := withoutNulls(p.Type(jsonStyle))
	if countFields(t) >= s.free {
		t = arrow.BinaryTypes.String
	}
	if s.free <= 0 {
		return arrow.Null
	}
	s.free -= 1 + countFields(t)
	return t
}

// withoutNulls leaves out the fields whose type is not known yet.
func withoutNulls(t arrow.DataType) arrow.DataType {
	if _, nested := t.(arrow.NestedType); !nested {
		return t
	}
	var known []arrow.Field
	for _, f := range arrowcast.Children(t) {
		f.Type = withoutNulls(f.Type)
		if f.Type.ID() != arrow.NULL {
			known = append(known, f)
		}
	}
	if len(known) == 0 {
		return arrow.Null
	}
	return arrowcast.WithChildren(t, known)
}

// countFields counts the fields within a type, at any depth.
func countFields(t arrow.DataType) (count int) {
	for _, f := range arrowcast.Children(t) {
		count += 1 + countFields(f.Type)
	}
	return count
}
