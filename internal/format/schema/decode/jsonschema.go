package decode

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// jsonSchemaField returns the type of the values that a JSON Schema allows. What has no single type becomes JSON text.
func jsonSchemaField(s *schema.Schema, name string) arrow.Field {
	if s.JSON == nil { // its keys become columns like any that a schema does not declare
		return nullable(name, arrow.StructOf(), arrow.Metadata{})
	}
	document, _, _ := strings.Cut(s.JSON.Location, "#")
	c := jsonSchemaCompiler{document: document, members: map[string]map[string]gjson.Result{}, root: gjson.Parse(s.Text)}
	return c.field(name, s.JSON, 0)
}

type jsonSchemaCompiler struct {
	// The library keeps neither the order of properties nor unknown keywords, so these come from the text of the root document.
	document string
	root     gjson.Result
	members  map[string]map[string]gjson.Result // of the objects and arrays in it, by JSON pointer

	open   []*jsonschema.Schema // the objects and arrays around the current type
	fields int
}

// source returns the text of a schema, or nothing if it is in another document.
func (c *jsonSchemaCompiler) source(s *jsonschema.Schema) gjson.Result {
	document, pointer, _ := strings.Cut(s.Location, "#")
	pointer, err := url.PathUnescape(pointer)
	if document != c.document || err != nil {
		return gjson.Result{}
	}
	found, path := c.root, ""
	for _, token := range strings.Split(pointer, "/")[1:] {
		if c.members[path] == nil {
			members := map[string]gjson.Result{}
			found.ForEach(func(key, value gjson.Result) bool {
				members[key.String()] = value
				return true
			})
			c.members[path] = members
		}
		found = c.members[path][strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~")]
		path += "/" + token
	}
	return found
}

// parts returns the schemas that all apply to a value that is not null: s, and what it refers to, is made of, or has as its only
// alternative to null.
func parts(s *jsonschema.Schema) []*jsonschema.Schema {
	const maxParts = 64
	all := []*jsonschema.Schema{s}
	for i := 0; i < len(all) && len(all) < maxParts; i++ {
		next := append([]*jsonschema.Schema{all[i].Ref}, all[i].AllOf...)
		for _, alternatives := range [][]*jsonschema.Schema{all[i].OneOf, all[i].AnyOf} {
			if others := slices.DeleteFunc(slices.Clone(alternatives), onlyNull); len(others) == 1 {
				next = append(next, others[0])
			}
		}
		for _, part := range next {
			if part != nil && len(all) < maxParts && !slices.Contains(all, part) {
				all = append(all, part)
			}
		}
	}
	return all
}

func onlyNull(s *jsonschema.Schema) bool {
	return s.Types != nil && slices.Equal(s.Types.ToStrings(), []string{"null"})
}

// typeName returns the one JSON type of the values that are not null, or "".
func typeName(all []*jsonschema.Schema) string {
	for _, s := range all {
		if s.Types == nil {
			continue
		}
		names := slices.DeleteFunc(s.Types.ToStrings(), func(name string) bool { return name == "null" })
		slices.Sort(names)
		if slices.Equal(names, []string{"integer", "number"}) {
			return "number"
		}
		if len(names) == 1 {
			return names[0]
		}
	}
	notText := func(v any) bool { _, text := v.(string); return !text && v != nil }
	for _, s := range all {
		switch {
		case s.Types != nil:
		case len(s.Properties) > 0:
			return "object"
		case s.Enum != nil && !slices.ContainsFunc(s.Enum.Values, notText), s.Const != nil && !notText(*s.Const):
			return "string"
		}
	}
	return ""
}

// keywords returns the keywords that decide a type beyond its name.
func (c *jsonSchemaCompiler) keywords(all []*jsonschema.Schema) map[string]any {
	found := map[string]any{}
	for _, s := range slices.Backward(all) {
		if s.Format != nil {
			found["format"] = s.Format.Name
		}
		if s.Title != "" {
			found[MetaConnectName] = s.Title
		}
		c.source(s).ForEach(func(key, value gjson.Result) bool {
			if key.Str == "format" || key.Str == MetaConnectType || key.Str == MetaConnectParameters {
				found[key.Str] = value.Value()
			}
			return true
		})
	}
	return found
}

func (c *jsonSchemaCompiler) field(name string, s *jsonschema.Schema, depth int) arrow.Field {
	c.fields++
	all := parts(s)
	keywords := c.keywords(all)
	var t arrow.DataType
	switch kind := typeName(all); kind {
	case "object", "array":
		recursive := slices.ContainsFunc(all, func(s *jsonschema.Schema) bool { return slices.Contains(c.open, s) })
		if !recursive && depth <= maxTypeDepth && c.fields <= maxFields {
			t = c.nested(kind, all, depth)
		}
	default:
		t = jsonSchemaScalar(kind, keywords)
	}
	if t == nil {
		return jsonTextField(name, connectMetadata(keywords))
	}
	return nullable(name, t, connectMetadata(keywords))
}

func (c *jsonSchemaCompiler) nested(kind string, all []*jsonschema.Schema, depth int) arrow.DataType {
	// A part that only others extend, such as a common base, may occur again within the value without recursion.
	own := slices.IndexFunc(all, func(s *jsonschema.Schema) bool { return s.Types != nil || len(s.Properties) > 0 })
	c.open = append(c.open, all[own])
	defer func() { c.open = c.open[:len(c.open)-1] }()
	if kind == "object" {
		return c.object(all, depth)
	}
	for _, s := range all {
		items, _ := s.Items.(*jsonschema.Schema)
		items = cmp.Or(items, s.Items2020)
		if items != nil && len(s.PrefixItems) == 0 {
			return arrow.ListOfField(c.field("item", items, depth+1))
		}
	}
	return nil
}

func (c *jsonSchemaCompiler) object(all []*jsonschema.Schema, depth int) arrow.DataType {
	var fields []arrow.Field
	seen := map[string]bool{}
	for _, s := range all {
		for _, name := range c.propertyNames(s) {
			if !seen[name] {
				seen[name] = true
				fields = append(fields, c.field(name, s.Properties[name], depth+1))
			}
		}
	}
	if len(fields) > 0 || depth == 0 { // other keys of a record become columns as they appear
		return arrow.StructOf(fields...)
	}
	for _, s := range all {
		if values, ok := s.AdditionalProperties.(*jsonschema.Schema); ok && len(s.PatternProperties) == 0 {
			return arrow.MapOfFields(arrow.Field{Name: "key", Type: arrow.BinaryTypes.String}, c.field("value", values, depth+2))
		}
	}
	return nil
}

// propertyNames are in the order of Kafka Connect's indexes, or else of the text, or else of the alphabet.
func (c *jsonSchemaCompiler) propertyNames(s *jsonschema.Schema) []string {
	positions := map[string]int64{}
	c.source(s).Get("properties").ForEach(func(key, value gjson.Result) bool {
		position := int64(len(positions))
		if index := value.Get(`connect\.index`); index.Exists() {
			position = index.Int()
		}
		positions[key.Str] = position
		return true
	})
	return slices.SortedFunc(maps.Keys(s.Properties), func(a, b string) int {
		return cmp.Or(cmp.Compare(positions[a], positions[b]), cmp.Compare(a, b))
	})
}

func jsonSchemaScalar(kind string, keywords map[string]any) arrow.DataType {
	switch {
	case kind == "boolean":
		return arrow.FixedWidthTypes.Boolean
	case kind == "integer":
		return arrow.PrimitiveTypes.Int64
	case kind == "number" && keywords[MetaConnectName] == "org.apache.kafka.connect.data.Decimal":
		return connectDecimal(keywords)
	case kind == "number":
		return arrow.PrimitiveTypes.Float64
	case kind != "string":
		return nil
	case keywords[MetaConnectType] == "bytes":
		return arrow.BinaryTypes.Binary
	case keywords["format"] == "date-time":
		return arrow.FixedWidthTypes.Timestamp_us
	case keywords["format"] == "date":
		return arrow.FixedWidthTypes.Date32
	}
	return arrow.BinaryTypes.String
}

func connectDecimal(keywords map[string]any) arrow.DataType {
	text, _ := connectMetadata(keywords).GetValue(MetaConnectParameters)
	scale, precision := gjson.Get(text, "scale").Int(), cmp.Or(gjson.Get(text, `connect\.decimal\.precision`).Int(), maxDecimal128Digits)
	if scale < 0 || scale > precision || precision > maxDecimal128Digits {
		return arrow.BinaryTypes.String
	}
	return &arrow.Decimal128Type{Precision: int32(precision), Scale: int32(scale)}
}
