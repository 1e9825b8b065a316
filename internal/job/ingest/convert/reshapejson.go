package convert

import (
	"bytes"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

// maxExcludedDepth bounds the recursion of a path with **. Each level reads its part of the text again.
const maxExcludedDepth = 200

var (
	errTooDeepToExclude = fmt.Errorf("it is nested deeper than %d levels, so its excluded fields cannot be found", maxExcludedDepth)
	byteOrderMark       = []byte("\xef\xbb\xbf")
)

// fromJSON returns a value without the excluded fields, and whether it had any. A string that holds a JSON object or array is
// searched too. A value that is not JSON is returned as it is, for the decoder to refuse.
func (e exclusions) fromJSON(value []byte, depth int) (kept []byte, changed bool, err error) {
	text := jsonscan.SkipSpace(value)
	switch {
	case len(e) == 0 || len(text) == 0:
	case depth > maxExcludedDepth:
		return nil, false, errTooDeepToExclude
	case text[0] == '{':
		kept, changed, err = e.fromObject(text, depth)
	case text[0] == '[':
		kept, changed, err = e.fromArray(text, depth)
	case text[0] == '"' && bytes.ContainsAny(text, "{\\"):
		content, _ := unquote(string(text))
		kept, changed, err = e.fromJSON([]byte(content), depth+1)
		if changed {
			kept = arrowtext.AppendJSONString(nil, string(kept))
		}
	}
	if !changed {
		return value, false, err
	}
	return kept, true, err
}

// fromObject also leaves out an object or array that had only excluded fields, which would otherwise be stored in the rest.
func (e exclusions) fromObject(object []byte, depth int) (kept []byte, changed bool, err error) {
	kept = append(make([]byte, 0, len(object)), '{')
	complete := members(object, func(name, value []byte) bool {
		within, excluded := e.field(memberName(name))
		shortened := false
		if !excluded {
			value, shortened, err = within.fromJSON(value, depth+1)
		}
		changed = changed || excluded || shortened
		isEmptied := shortened && hasOnlyBrackets(value)
		if !excluded && !isEmptied {
			kept = appendMember(kept, name, value)
		}
		return err == nil
	})
	return append(kept, '}'), changed && complete, err
}

func hasOnlyBrackets(value []byte) bool { return len(bytes.TrimLeft(value, "[]{},")) == 0 }

func (e exclusions) fromArray(array []byte, depth int) (kept []byte, changed bool, err error) {
	kept = append(make([]byte, 0, len(array)), '[')
	complete := elements(array, func(value []byte) bool {
		var shortened bool
		value, shortened, err = e.fromJSON(value, depth+1)
		changed = changed || shortened
		if len(kept) > 1 {
			kept = append(kept, ',')
		}
		kept = append(kept, value...)
		return err == nil
	})
	return append(kept, ']'), changed && complete, err
}

// appendMember adds to an object that is not closed yet. name is as [members] gives it.
func appendMember(object, name, value []byte) []byte {
	if len(object) > 1 {
		object = append(object, ',')
	}
	object = append(object, '"')
	object = append(object, name...)
	object = append(object, '"', ':')
	return append(object, value...)
}

// jsonAt returns the text of the field at a path, or nil. Of a repeated key it takes the last value, as the decoder does.
func jsonAt(value []byte, path []string) []byte {
	for _, wanted := range path {
		if len(value) > 0 && value[0] == '"' {
			content, _ := unquote(string(value))
			if content == unavailable { // Debezium has sent none of the fields, which does not make them null
				return value
			}
			value = []byte(content)
		}
		var found []byte
		complete := members(value, func(name, member []byte) bool {
			if isNamed(name, wanted) {
				found = member
			}
			return true
		})
		if !complete || isNull(found) {
			return nil
		}
		value = found
	}
	return value
}

// object reshapes a row that is a JSON object.
func (r *reshaping) object(original []byte) ([]byte, error) {
	row, err := r.withCopies(original)
	return renameJSON(r.renamed, row, 0), err
}

// withCopies returns a JSON object without the excluded fields, and with the copied ones.
func (r *reshaping) withCopies(original []byte) ([]byte, error) {
	kept, _, err := r.excluded.fromJSON(original, 0)
	if err != nil || len(r.copies) == 0 {
		return kept, err
	}
	row := append(make([]byte, 0, len(kept)), '{')
	complete := members(kept, func(name, value []byte) bool {
		switch copied := r.copyNamed(memberName(name)); {
		case copied == nil:
			row = appendMember(row, name, value)
		case !isNull(value):
			err = errOwnField(copied.name)
		}
		return err == nil
	})
	if !complete {
		return kept, err
	}
	for _, copied := range r.copies {
		if copied.onlyDecoded {
			continue
		}
		value, shortened, err := copied.excluded.fromJSON(jsonAt(original, copied.path), 0)
		if err != nil {
			return nil, err
		}
		if copied.isTested {
			value = copied.testedText(value)
		}
		if value != nil && (!shortened || !hasOnlyBrackets(value)) {
			name := arrowtext.AppendJSONString(nil, copied.name)
			row = appendMember(row, name[1:len(name)-1], value)
		}
	}
	return append(row, '}'), nil
}

// testedText returns what a column for the filter gets of a value, or nil. A filter can only ask whether an object or array is null,
// so one shape stands for all, and none can fail to fit.
func (c copiedField) testedText(value []byte) []byte {
	_, isTyped := appendTyped(nil, value) // MongoDB writes some plain values as objects
	switch {
	case value != nil && !isTyped && (value[0] == '{' || value[0] == '['):
		return []byte(`{"present":true}`)
	case c.onlyNested:
		return nil
	}
	return value
}

// document reshapes a row that is a JSON string with an object, as MongoDB's are in Debezium's events.
func (r *reshaping) document(quoted []byte) ([]byte, error) {
	content, _ := unquote(string(quoted))
	row, err := r.object([]byte(content))
	return arrowtext.AppendJSONString(nil, string(row)), err
}

// event reshapes the rows of a Debezium event in JSON. With a schema it leaves the objects, which are reshaped once they are decoded.
func (r *reshaping) event(text []byte, hasSchema bool) ([]byte, error) {
	if _, kind := cutEnvelope(text); kind != enveloped {
		if hasSchema {
			return text, nil
		}
		return r.object(text)
	}
	event := append(make([]byte, 0, len(text)), '{')
	var err error
	members(text, func(name, value []byte) bool {
		switch {
		case string(name) != memberBefore && string(name) != memberAfter:
		case value[0] == '"':
			value, err = r.document(value)
		case value[0] == '{' && !hasSchema:
			value, err = r.object(value)
		}
		event = appendMember(event, name, value)
		return err == nil
	})
	return append(event, '}'), err
}

// jsonRows is the objects of a record without a schema: one, an array of them, or lines of them.
type jsonRows struct {
	objects [][]byte
	isArray bool
}

// splitRows has no objects if the text has another form.
func splitRows(text []byte) (rows jsonRows) {
	text = jsonscan.SkipSpace(bytes.TrimPrefix(text, byteOrderMark))
	if len(text) > 0 && text[0] == '[' {
		rows.isArray = true
		complete := elements(text, func(value []byte) bool {
			rows.objects = append(rows.objects, value)
			return isObject(value)
		})
		if !complete {
			return jsonRows{}
		}
		return rows
	}
	for len(text) > 0 {
		object, rest := jsonscan.Cut(text)
		text = jsonscan.SkipSpace(rest)
		endsLine := len(text) == 0 || bytes.Contains(rest[:len(rest)-len(text)], []byte("\n"))
		if !isObject(object) || !endsLine {
			return jsonRows{}
		}
		rows.objects = append(rows.objects, object)
	}
	return rows
}

// text takes at least one object.
func (r jsonRows) text() []byte {
	if r.isArray {
		return fmt.Appendf(nil, "[%s]", bytes.Join(r.objects, []byte(",")))
	}
	if len(r.objects) == 1 {
		return r.objects[0]
	}
	return bytes.Join(r.objects, []byte("\n"))
}
